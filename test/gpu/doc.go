// Package gpu tests the cuda backend with XLA's real plugin: on this machine's NVIDIA GPUs if it has any, and otherwise on
// those that test/cudaemu emulates. It has only tests, which run the carillon program with tiny models.
//
// Run them with make e2e SUITE=gpu, which installs the plugin and NVIDIA's libraries (2.8 GB). Without the flag -gpu they are
// skipped. A test that needs the emulator's faults is skipped on a real GPU.
package gpu
