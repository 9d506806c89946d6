"""What users of the API felt during a drill: samples, gaps, timeline."""
