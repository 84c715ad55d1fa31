// Package nvidia finds out which NVIDIA GPUs of this machine can be used and how much of their memory, loads NVIDIA's
// libraries, and says what to do about CUDA's errors.
//
// Before the plugin is downloaded, Check asks nvidia-smi and the kernel's files, which need no library. The process that
// opens the GPUs asks the driver itself (QueryDevices), because only the driver knows what that process sees: the order of the GPUs,
// a MIG instance, the free memory. Select then chooses the GPUs that can train together.
//
// Errors quote the driver or the dynamic loader, and end with the fix if one is known.
package nvidia
