// This file stands in for libcuda's copies and fills. As on a GPU, pinned memory is read or written when the stream gets there,
// and other memory of the host before the call returns.
#include <algorithm>
#include <cstdlib>
#include <cstring>

#include "driver.h"
#include "skipping.h"

namespace {

// deviceBytes returns the bytes at an address of any one device.
u8 *deviceBytes(u64 address, u64 size) {
  return hostBytes(ownerOf(address), address, size);
}

// enqueueHostCopy adds a copy from or to the host, and waits for it unless the host's memory is pinned.
int enqueueHostCopy(Stream *stream, const void *host, Work copy) {
  if (int error = enqueue(stream, copy)) {
    return error;
  }
  bool isPinned = pinnedRange(u64(host)).size > 0;
  if (isPinned) {
    return OK;
  }
  return cuStreamSynchronize(stream);
}

}  // namespace

Work copyWork(u64 to, u64 from, size_t size) {
  return [=] { memmove(deviceBytes(to, size), deviceBytes(from, size), size); };
}

Work fillWork(u64 to, u32 value, size_t elementSize, size_t count) {
  return [=] {
    u8 *bytes = deviceBytes(to, count * elementSize);
    if (elementSize == sizeof(u32)) {
      std::fill_n(reinterpret_cast<u32 *>(bytes), count, value);
    } else if (elementSize == sizeof(u16)) {
      std::fill_n(reinterpret_cast<u16 *>(bytes), count, u16(value));
    } else {
      std::fill_n(bytes, count, u8(value));
    }
  };
}

API int cuMemcpyHtoDAsync_v2(u64 to, const void *from, size_t size, Stream *stream) {
  return enqueueHostCopy(stream, from, [=] {
    memcpy(deviceBytes(to, size), from, size);
    noteUpload(to);
  });
}

API int cuMemcpyDtoHAsync_v2(void *to, u64 from, size_t size, Stream *stream) {
  return enqueueHostCopy(stream, to, [=] {
    const u8 *bytes = deviceBytes(from, size);
    if (mayBeStale(from)) {
      memset(to, 0, size);
    } else {
      memcpy(to, bytes, size);
    }
  });
}

API int cuMemcpyDtoDAsync_v2(u64 to, u64 from, size_t size, Stream *stream) {
  return enqueue(stream, copyWork(to, from, size));
}

API int cuMemcpyPeerAsync(u64 to, Context * /*toContext*/, u64 from, Context * /*fromContext*/, size_t size, Stream *stream) {
  if (getenv("CUDAEMU_PEER_ZEROS")) {  // as on a machine with a wrongly configured IOMMU
    return enqueue(stream, fillWork(to, 0, 1, size));
  }
  return enqueue(stream, copyWork(to, from, size));
}

API int cuMemcpyHtoD_v2(u64 to, const void *from, size_t size) {
  if (int error = cuMemcpyHtoDAsync_v2(to, from, size, nullptr)) {
    return error;
  }
  return cuStreamSynchronize(nullptr);
}

API int cuMemcpyDtoH_v2(void *to, u64 from, size_t size) {
  if (int error = cuMemcpyDtoHAsync_v2(to, from, size, nullptr)) {
    return error;
  }
  return cuStreamSynchronize(nullptr);
}

API int cuMemsetD8Async(u64 to, u8 value, size_t count, Stream *stream) {
  return enqueue(stream, fillWork(to, value, sizeof value, count));
}

API int cuMemsetD32Async(u64 to, u32 value, size_t count, Stream *stream) {
  return enqueue(stream, fillWork(to, value, sizeof value, count));
}
