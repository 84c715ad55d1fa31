// This header declares what the files that stand in for libcuda offer to each other, and to those for the other libraries.
// A device is CUDA's number for a GPU, which is an index of visibleGpus.
#pragma once

#include <atomic>
#include <functional>

#include "machine.h"

struct Graph;
struct Stream;

// Work is something that a stream does. It may throw a Fault.
using Work = std::function<void()>;

// devices.cc

// checkDevice returns OK if the driver is initialized and has the device.
int checkDevice(int device);

// maxSharedBytes returns the most shared memory that a block can have.
int maxSharedBytes(const Kind &kind);

API int cuInit(unsigned flags);
API int cuDeviceGetCount(int *count);
API int cuDeviceGetAttribute(int *value, int attribute, int device);

// contexts.cc

// A Context is the primary context of a device. There are no others.
struct Context {
  int references = 0;
  std::atomic<int> fault = OK;  // It is the code of the first Fault, which all later calls return.
};

Context &contextOf(int device);

// currentDevice returns the device of the calling thread's context, or -1 if the thread has none.
int currentDevice();

// checkContext returns OK if the calling thread has a context that has had no Fault.
int checkContext();

// memory.cc

// ownerOf returns the device that owns an address, or -1 if none does.
int ownerOf(u64 address);

API int cuMemAlloc_v2(u64 *address, size_t size);
API int cuMemFree_v2(u64 address);
API int cuMemGetAddressRange_v2(u64 *base, size_t *size, u64 address);

// pinned.cc

struct Range {
  u64 start;
  size_t size;
};

// pinnedRange returns the pinned memory around an address of the host. Its size is 0 if the address is not pinned.
Range pinnedRange(u64 address);

// streams.cc

// enqueue adds work to a stream, or to the graph that the stream is capturing. The work is dropped after a Fault.
int enqueue(Stream *stream, Work work);

// enqueueMark adds work that must not throw, and that is done even after a Fault, so that nobody waits for it forever.
void enqueueMark(Stream *stream, Work work);

int deviceOf(Stream *stream);

// captureOf returns the graph that a stream is capturing, which is null while the stream runs its work.
Graph *&captureOf(Stream *stream);

API int cuStreamCreate(Stream **stream, unsigned flags);
API int cuStreamDestroy_v2(Stream *stream);
API int cuStreamSynchronize(Stream *stream);
API int cuCtxSynchronize();

// copies.cc

Work copyWork(u64 to, u64 from, size_t size);

// fillWork sets count elements of 1, 2 or 4 bytes to a value.
Work fillWork(u64 to, u32 value, size_t elementSize, size_t count);

API int cuMemcpyHtoDAsync_v2(u64 to, const void *from, size_t size, Stream *stream);
API int cuMemsetD8Async(u64 to, u8 value, size_t count, Stream *stream);

// graphs.cc

// addCaptured appends work to a graph that a stream is capturing.
void addCaptured(Graph *graph, Work work);

API int cuGraphDestroy(Graph *graph);
API int cuStreamIsCapturing(Stream *stream, int *status);
API int cuStreamBeginCapture_v2(Stream *stream, int mode);
API int cuStreamEndCapture(Stream *stream, Graph **graph);

// runtime.cc

// checkRuntime returns OK if libcudart can start, and otherwise a cudaError_t. cuBLAS and cuDNN depend on it.
int checkRuntime();
