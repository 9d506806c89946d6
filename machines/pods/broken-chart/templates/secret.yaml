{{ required "the value `password` is not set" .Values.password }}
