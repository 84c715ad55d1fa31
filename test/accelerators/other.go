//go:build !(cgo && linux && amd64)

package main

import "log"

func main() { log.Fatal("XLA's plugins for GPUs and TPUs need cgo, and Linux on x86-64") }
