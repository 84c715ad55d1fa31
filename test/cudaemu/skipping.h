// Work that CUDAEMU_MAX_WORK skips leaves stale bytes in its outputs, which differ between two runs of a program. A node would take
// that for a faulty device. So once work was skipped, a download gives zeros, unless it reads back what was just uploaded.
#pragma once
#include "emulator.h"

// noteUpload records that the host has written to an address.
void noteUpload(u64 address);

// mayBeStale reports whether a download from an address must give zeros.
bool mayBeStale(u64 address);
