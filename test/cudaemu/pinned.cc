// This file stands in for the host's pinned memory, which a stream may copy after the call has returned.
#include <sys/mman.h>

#include <map>
#include <mutex>

#include "driver.h"

namespace {

std::mutex mutex;
auto &sizes = *new std::map<u64, u64>;  // It has the size of each pinned range, by its address.

}  // namespace

Range pinnedRange(u64 address) {
  std::lock_guard lock(mutex);
  auto after = sizes.upper_bound(address);
  if (after == sizes.begin()) {
    return {};
  }

  const auto &[start, size] = *std::prev(after);
  if (address >= start + size) {
    return {};
  }
  return {.start = start, .size = size};
}

API int cuMemHostRegister_v2(void *pointer, size_t size, unsigned /*flags*/) {
  if (tracing()) {
    note("the driver pins %zu MiB of the host", size / kMiB);
  }
  std::lock_guard lock(mutex);
  sizes[u64(pointer)] = size;
  return OK;
}

API int cuMemHostUnregister(void *pointer) {
  std::lock_guard lock(mutex);
  return sizes.erase(u64(pointer)) > 0 ? OK : INVALID;
}

// All of the memory is resident at once, so that it counts in the process's size as real pinned memory does.
API int cuMemHostAlloc(void **pointer, size_t size, unsigned flags) {
  void *memory = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
  if (memory == MAP_FAILED) {
    return NO_MEMORY;
  }
  *pointer = memory;
  return cuMemHostRegister_v2(memory, size, flags);
}

API int cuMemFreeHost(void *pointer) {
  std::lock_guard lock(mutex);
  auto range = sizes.find(u64(pointer));
  if (range == sizes.end()) {
    return INVALID;
  }
  munmap(pointer, range->second);
  sizes.erase(range);
  return OK;
}
