name: nobody attests that main is protected
expect: {0.3: UNKNOWN}
phase: f6
