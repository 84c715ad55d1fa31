// This header describes the launch of a kernel, which a stream or a graph may ask for.
#pragma once

#include "driver.h"
#include "ptx/ptx.h"

// A Launch is laid out as the start of a CUDA_KERNEL_NODE_PARAMS.
struct Launch {
  Kernel *kernel;
  Dim grid;
  Dim block;
  u32 sharedBytes;
  void **arguments;
};

// launchWork copies the arguments, and returns the work that runs the kernel. It returns null if a GPU would refuse the launch.
Work launchWork(const Launch &launch);
