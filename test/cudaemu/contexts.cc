// This file stands in for libcuda's contexts. Each device has its primary context, which takes memory while it is retained.
#include <mutex>

#include "driver.h"
#include "ledger.h"

namespace {

Context contexts[kMaxGpus];
std::mutex referencesMutex;
thread_local Context *current;

}  // namespace

Context &contextOf(int device) {
  return contexts[device];
}

int currentDevice() {
  if (current == nullptr) {
    return -1;
  }
  return current - contexts;
}

int checkContext() {
  if (current == nullptr) {
    return NO_CONTEXT;
  }
  return current->fault;
}

API int cuDevicePrimaryCtxRetain(Context **context, int device) {
  if (int error = checkDevice(device)) {
    return error;
  }

  std::lock_guard lock(referencesMutex);
  if (contexts[device].references == 0) {
    const Gpu &gpu = visibleGpus()[device];
    if (int error = charge(gpu, gpu.device.contextMiB * kMiB)) {
      return error;
    }
  }
  contexts[device].references++;
  *context = &contexts[device];
  return OK;
}

API int cuDevicePrimaryCtxRelease_v2(int device) {
  if (int error = checkDevice(device)) {
    return error;
  }

  std::lock_guard lock(referencesMutex);
  if (contexts[device].references == 0) {
    return NO_CONTEXT;
  }
  contexts[device].references--;
  if (contexts[device].references == 0) {
    const Gpu &gpu = visibleGpus()[device];
    refund(gpu, gpu.device.contextMiB * kMiB);
  }
  return OK;
}

API int cuDevicePrimaryCtxGetState(int device, unsigned *flags, int *isActive) {
  if (int error = checkDevice(device)) {
    return error;
  }

  std::lock_guard lock(referencesMutex);
  *flags = 0;
  *isActive = contexts[device].references > 0;
  return OK;
}

// The flags choose how a thread waits, which changes no result.
API int cuDevicePrimaryCtxSetFlags_v2(int device, unsigned /*flags*/) {
  return checkDevice(device);
}

API int cuCtxGetCurrent(Context **context) {
  *context = current;
  return OK;
}

API int cuCtxSetCurrent(Context *context) {
  current = context;
  return OK;
}

API int cuCtxGetDevice(int *device) {
  if (current == nullptr) {
    return NO_CONTEXT;
  }
  *device = currentDevice();
  return OK;
}
