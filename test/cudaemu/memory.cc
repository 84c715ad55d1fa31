// This file stands in for the memory of the devices. No address is used twice, and a gap follows each allocation, so that a
// use after a free or beyond the end is a Fault. The host commits a page only when it is written, so a GPU may be larger than it.
#include <sys/mman.h>

#include <cstring>
#include <map>
#include <mutex>

#include "driver.h"
#include "ledger.h"

u64 deviceBase;
u8 *pageOwner;

// An Allocation is physical memory of a device. Its address stands in for a CUmemGenericAllocationHandle.
struct Allocation {
  int device;
  u64 size;
};

// AllocationProperties is laid out as the start of a CUmemAllocationProp.
struct AllocationProperties {
  int type;
  int handleTypes;
  int locationType;
  int device;
};

namespace {

constexpr u64 kGranularity = 2 * kMiB;
constexpr int kUncommitted = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;

std::mutex mutex;  // It guards nextAddress, mapped and the changes of pageOwner.
u64 nextAddress;
auto &mapped = *new std::map<u64, Allocation>;

u64 roundUp(u64 value, u64 multiple) {
  return (value + multiple - 1) / multiple * multiple;
}

// reserve returns unused addresses, or 0 if there are none. The first call reserves the range of all devices from the host.
u64 reserve(u64 size, u64 alignment) {
  std::lock_guard lock(mutex);
  if (deviceBase == 0) {
    void *range = mmap(nullptr, 2 * kSpan + kPage, PROT_NONE, kUncommitted, -1, 0);
    void *owners = mmap(nullptr, kSpan / kPage, PROT_READ | PROT_WRITE, kUncommitted, -1, 0);
    if (range == MAP_FAILED || owners == MAP_FAILED) {
      note("the host refuses the address space for the devices; check ulimit -v");
      return 0;
    }
    pageOwner = static_cast<u8 *>(owners);
    deviceBase = roundUp(u64(range), kPage);
    nextAddress = deviceBase;
  }

  u64 address = roundUp(nextAddress, alignment);
  if (size >= kSpan || address + size + kPage >= deviceBase + kSpan) {
    return 0;
  }
  nextAddress = address + size + kPage;
  return address;
}

void setOwner(u64 address, u64 size, int device) {
  memset(pageOwner + (address - deviceBase) / kPage, device + 1, roundUp(size, kPage) / kPage);
}

void map(u64 address, Allocation allocation) {
  std::lock_guard lock(mutex);
  mprotect(reinterpret_cast<void *>(address + kSpan), allocation.size, PROT_READ | PROT_WRITE);
  setOwner(address, allocation.size, allocation.device);
  mapped[address] = allocation;
}

// unmap gives the pages at an address back to the host, and returns what was there.
Allocation unmap(u64 address) {
  std::lock_guard lock(mutex);
  Allocation allocation = mapped.at(address);
  mapped.erase(address);
  setOwner(address, allocation.size, -1);
  mmap(reinterpret_cast<void *>(address + kSpan), allocation.size, PROT_NONE, kUncommitted | MAP_FIXED, -1, 0);
  return allocation;
}

bool startsAllocation(u64 address) {
  std::lock_guard lock(mutex);
  return mapped.contains(address);
}

}  // namespace

int allocate(int device, u64 size, u64 *address) {
  const Gpu &gpu = visibleGpus()[device];
  if (int error = charge(gpu, size)) {
    return error;
  }

  *address = reserve(size, kPage);
  if (*address == 0) {
    refund(gpu, size);
    return NO_MEMORY;
  }
  map(*address, {.device = device, .size = size});
  return OK;
}

void release(u64 address) {
  Allocation allocation = unmap(address);
  refund(visibleGpus()[allocation.device], allocation.size);
}

int ownerOf(u64 address) {
  if (deviceBase == 0 || address - deviceBase >= kSpan) {
    return -1;
  }
  return pageOwner[(address - deviceBase) / kPage] - 1;
}

u8 *hostBytes(int device, u64 address, u64 size) {
  for (u64 at = address; at < address + size; at = roundUp(at + 1, kPage)) {
    if (device < 0 || ownerOf(at) != device) {
      throw Fault{.code = ILLEGAL_ADDRESS, .why = "a copy or a library's call is outside the device's memory"};
    }
  }
  return reinterpret_cast<u8 *>(address + kSpan);
}

API int cuMemGetInfo_v2(size_t *free, size_t *total) {
  if (int error = checkContext()) {
    return error;
  }
  const Gpu &gpu = visibleGpus()[currentDevice()];
  *free = freeBytes(gpu);
  *total = gpu.usableBytes();
  return OK;
}

API int cuMemAlloc_v2(u64 *address, size_t size) {
  if (int error = checkContext()) {
    return error;
  }
  return allocate(currentDevice(), size, address);
}

// Like the real call, this one first waits for the work that may still use the memory.
API int cuMemFree_v2(u64 address) {
  int status = cuCtxSynchronize();
  if (address == 0) {
    return status;
  }
  if (!startsAllocation(address)) {
    return INVALID;
  }
  release(address);
  return status;
}

API int cuMemGetAddressRange_v2(u64 *base, size_t *size, u64 address) {
  std::lock_guard lock(mutex);
  if (ownerOf(address) < 0) {
    return NOT_FOUND;
  }

  const auto &[start, allocation] = *std::prev(mapped.upper_bound(address));
  if (base != nullptr) {
    *base = start;
  }
  if (size != nullptr) {
    *size = allocation.size;
  }
  return OK;
}

// The calls below allocate memory and addresses separately, and map one to the other. XLA maps each allocation once, so the
// bytes belong to the mapping.

API int cuMemGetAllocationGranularity(size_t *granularity, const AllocationProperties * /*properties*/, int /*option*/) {
  *granularity = kGranularity;
  return OK;
}

API int cuMemCreate(Allocation **handle, size_t size, const AllocationProperties *properties, u64 /*flags*/) {
  int device = properties->device;
  if (int error = checkDevice(device)) {
    return error;
  }
  if (int fault = contextOf(device).fault) {
    return fault;
  }
  if (int error = charge(visibleGpus()[device], size)) {
    return error;
  }
  *handle = new Allocation{.device = device, .size = size};
  return OK;
}

API int cuMemRelease(Allocation *handle) {
  refund(visibleGpus()[handle->device], handle->size);
  delete handle;
  return OK;
}

API int cuMemAddressReserve(u64 *address, size_t size, size_t alignment, u64 /*hint*/, u64 /*flags*/) {
  *address = reserve(size, std::max(alignment, kGranularity));
  return *address != 0 ? OK : NO_MEMORY;
}

API int cuMemAddressFree(u64 /*address*/, size_t /*size*/) {
  return OK;
}

API int cuMemMap(u64 address, size_t size, size_t /*offset*/, Allocation *handle, u64 /*flags*/) {
  map(address, {.device = handle->device, .size = size});
  return OK;
}

API int cuMemUnmap(u64 address, size_t size) {
  u64 end = address + size;
  while (address < end && startsAllocation(address)) {
    address += unmap(address).size;
  }
  return OK;
}

// A device can always use its own memory, and never that of another.
API int cuMemSetAccess(u64 /*address*/, size_t /*size*/, const void * /*descriptions*/, size_t /*count*/) {
  return OK;
}
