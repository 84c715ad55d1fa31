// Package nvidia finds out which NVIDIA GPUs of this machine can be used and how much of their memory, loads NVIDIA's
// libraries, and says what to do about CUDA's errors.
//
// Check runs before XLA's CUDA plugin is downloaded. It needs no library, because it uses only nvidia-smi, /sys and
// /proc. Later, the process that opens the GPUs calls QueryDevices, which asks the driver. Only the driver knows
// the order of the GPUs, the MIG instances and the free memory as that process sees them. Select then chooses the
// GPUs that can train together.
//
// Errors quote the driver or the dynamic loader, and end with the fix if one is known.
package nvidia
