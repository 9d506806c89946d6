module rke2-acceptance.invalid/rke2

go 1.27.0
