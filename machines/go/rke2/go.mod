module rke2-acceptance.invalid/rke2

go 1.26.0
