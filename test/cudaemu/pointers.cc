// This file stands in for the calls that tell what kind of memory an address is in.
#include "driver.h"

namespace {

// These are values of CUpointer_attribute.
enum {
  CU_POINTER_ATTRIBUTE_CONTEXT = 1,
  CU_POINTER_ATTRIBUTE_MEMORY_TYPE = 2,
  CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL = 9,
  CU_POINTER_ATTRIBUTE_RANGE_START_ADDR = 11,
  CU_POINTER_ATTRIBUTE_RANGE_SIZE = 12,
  CU_POINTER_ATTRIBUTE_ALLOWED_HANDLE_TYPES = 14,
};

enum {
  CU_MEMORYTYPE_HOST = 1,
  CU_MEMORYTYPE_DEVICE = 2
};

enum {
  CU_MEM_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR = 1
};

// A Pointer is what the driver knows about an address. All fields are 0 for the host's ordinary memory.
struct Pointer {
  int memoryType;
  int device;
  Context *context;
  Range range;
};

Pointer describe(u64 address) {
  Range range = {};
  if (cuMemGetAddressRange_v2(&range.start, &range.size, address) == OK) {
    int device = ownerOf(address);
    return {.memoryType = CU_MEMORYTYPE_DEVICE, .device = device, .context = &contextOf(device), .range = range};
  }

  range = pinnedRange(address);
  if (range.size > 0) {
    int device = std::max(currentDevice(), 0);
    return {.memoryType = CU_MEMORYTYPE_HOST, .device = device, .context = &contextOf(device), .range = range};
  }
  return {};
}

int getAttribute(const Pointer &pointer, int attribute, void *value) {
  switch (attribute) {
    case CU_POINTER_ATTRIBUTE_CONTEXT:
      *static_cast<Context **>(value) = pointer.context;
      return OK;
    case CU_POINTER_ATTRIBUTE_MEMORY_TYPE:
      *static_cast<int *>(value) = pointer.memoryType;
      return OK;
    case CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL:
      *static_cast<int *>(value) = pointer.device;
      return OK;
    case CU_POINTER_ATTRIBUTE_RANGE_START_ADDR:
      *static_cast<u64 *>(value) = pointer.range.start;
      return OK;
    case CU_POINTER_ATTRIBUTE_RANGE_SIZE:
      *static_cast<size_t *>(value) = pointer.range.size;
      return OK;
    case CU_POINTER_ATTRIBUTE_ALLOWED_HANDLE_TYPES:
      *static_cast<int *>(value) = CU_MEM_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR;
      return OK;
    default:
      return notEmulated("a pointer's attribute %d", attribute);
  }
}

}  // namespace

API int cuPointerGetAttribute(void *value, int attribute, u64 address) {
  Pointer pointer = describe(address);
  if (pointer.context == nullptr) {
    return INVALID;
  }
  return getAttribute(pointer, attribute, value);
}

// Unlike the call for one attribute, this one accepts an address that the driver does not know.
API int cuPointerGetAttributes(unsigned count, const int *attributes, void **values, u64 address) {
  Pointer pointer = describe(address);
  for (unsigned i = 0; i < count; i++) {
    if (int error = getAttribute(pointer, attributes[i], values[i])) {
      return error;
    }
  }
  return OK;
}
