// The ledger counts the memory that all processes hold on the GPUs. Processes share GPUs if they have the same CUDAEMU_LEDGER.
#pragma once

#include "machine.h"

// usedBytes returns what all live processes and the programs of CUDAEMU_TAKEN_MIB hold on a GPU.
s64 usedBytes(const Gpu &gpu);

// freeBytes returns what is left of a GPU's memory.
s64 freeBytes(const Gpu &gpu);

// charge adds to what this process holds on a GPU. It returns NO_MEMORY if the bytes do not fit, and DEVICE_UNAVAILABLE if the
// GPU is exclusive and in use by others. Each context holds memory, so a process uses a GPU exactly while it holds some.
int charge(const Gpu &gpu, s64 bytes);

// refund undoes a charge.
void refund(const Gpu &gpu, s64 bytes);
