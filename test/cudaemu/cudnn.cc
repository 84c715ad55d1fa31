// This file stands in for cuDNN's interface of descriptors. Each graph has one engine, and a plan is a copy of its graph.
#include "cudnn.h"

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <sstream>

struct DnnHandle {
  Stream *stream = nullptr;
};

namespace {

// These are values of cudnnStatus_t.
enum {
  CUDNN_STATUS_SUCCESS = 0,
  CUDNN_STATUS_NOT_INITIALIZED = 1001,
  CUDNN_STATUS_BAD_PARAM = 2000,
  CUDNN_STATUS_NOT_SUPPORTED = 3000,
  CUDNN_STATUS_EXECUTION_FAILED = 5000,
};

// These are values of cudnnBackendAttributeType_t.
enum {
  CUDNN_TYPE_HANDLE = 0,
  CUDNN_TYPE_BOOLEAN = 2,
  CUDNN_TYPE_INT64 = 3,
  CUDNN_TYPE_DOUBLE = 5,
  CUDNN_TYPE_VOID_PTR = 6,
  CUDNN_TYPE_BACKEND_DESCRIPTOR = 15,
  CUDNN_TYPE_CHAR = 24,
};

enum {
  MAJOR_VERSION = 0,
  MINOR_VERSION = 1,
  PATCH_LEVEL = 2
};

constexpr int kMajor = 9;
constexpr int kMinor = 30;

size_t sizeOfType(int type) {
  switch (type) {
    case CUDNN_TYPE_BOOLEAN:
    case CUDNN_TYPE_CHAR:
      return 1;
    case CUDNN_TYPE_HANDLE:
    case CUDNN_TYPE_INT64:
    case CUDNN_TYPE_DOUBLE:
    case CUDNN_TYPE_VOID_PTR:
      return 8;
    default:
      return 4;
  }
}

// serialize writes a descriptor as numbers with spaces between them. XLA keeps this text of a plan in its compiled program.
void serialize(const Descriptor &descriptor, std::ostream &out) {
  out << descriptor.type << ' ' << descriptor.values.size() << ' ' << descriptor.parts.size() << ' ';
  for (const auto &[attribute, values] : descriptor.values) {
    out << attribute << ' ' << values.size() << ' ';
    for (s64 value : values) {
      out << value << ' ';
    }
  }
  for (const auto &[attribute, parts] : descriptor.parts) {
    out << attribute << ' ' << parts.size() << ' ';
    for (const Descriptor &part : parts) {
      serialize(part, out);
    }
  }
}

// readNumber returns the next number of a plan's text, or 0 if there is none.
s64 readNumber(std::istream &in) {
  s64 number = 0;
  in >> number;
  return number;
}

Descriptor deserialize(std::istream &in) {
  Descriptor descriptor;
  descriptor.type = readNumber(in);
  s64 valueLists = readNumber(in);
  s64 partLists = readNumber(in);

  for (s64 i = 0; i < valueLists; i++) {
    std::vector<s64> &values = descriptor.values[readNumber(in)];
    values.resize(readNumber(in));
    for (s64 &value : values) {
      value = readNumber(in);
    }
  }
  for (s64 i = 0; i < partLists; i++) {
    std::vector<Descriptor> &parts = descriptor.parts[readNumber(in)];
    parts.resize(readNumber(in));
    for (Descriptor &part : parts) {
      part = deserialize(in);
    }
  }
  return descriptor;
}

// partsOf returns an attribute that is a list of descriptors.
std::vector<Descriptor> partsOf(const Descriptor &descriptor, int attribute) {
  if (attribute == ENGINEHEUR_RESULTS) {
    Descriptor engine = {.type = ENGINE_DESCRIPTOR};
    engine.parts[ENGINE_OPERATION_GRAPH] = partsOf(descriptor, ENGINEHEUR_OPERATION_GRAPH);
    Descriptor config = {.type = ENGINECFG_DESCRIPTOR};
    config.parts[ENGINECFG_ENGINE] = {engine};
    return {config};
  }
  if (descriptor.parts.contains(attribute)) {
    return descriptor.parts.at(attribute);
  }
  return {};
}

// valuesOf returns an attribute that is a list of numbers. Of those that the real cuDNN computes, the sizes and indexes are 0,
// and the lists, such as an engine's notes, are empty.
std::vector<s64> valuesOf(const Descriptor &descriptor, int attribute, int type) {
  if (attribute == EXECUTION_PLAN_JSON_REPRESENTATION) {
    std::ostringstream out;
    serialize(descriptor, out);
    std::string text = out.str() + '\0';
    return std::vector<s64>(text.begin(), text.end());
  }
  if (descriptor.values.contains(attribute)) {
    return descriptor.values.at(attribute);
  }
  if (attribute == OPERATIONGRAPH_ENGINE_GLOBAL_COUNT) {
    return {1};
  }
  if (type == CUDNN_TYPE_INT64 || attribute == ENGINECFG_SHARED_MEMORY_USED) {
    return {0};
  }
  return {};
}

}  // namespace

API size_t cudnnGetVersion() {
  return kMajor * 10000 + kMinor * 100;
}

API size_t cudnnGetCudartVersion() {
  return kRuntimeVersion;
}

API int cudnnGetProperty(int property, int *value) {
  switch (property) {
    case MAJOR_VERSION:
      *value = kMajor;
      return CUDNN_STATUS_SUCCESS;
    case MINOR_VERSION:
      *value = kMinor;
      return CUDNN_STATUS_SUCCESS;
    case PATCH_LEVEL:
      *value = 0;
      return CUDNN_STATUS_SUCCESS;
    default:
      return CUDNN_STATUS_BAD_PARAM;
  }
}

API const char *cudnnGetErrorString(int status) {
  switch (status) {
    case CUDNN_STATUS_SUCCESS:
      return "CUDNN_STATUS_SUCCESS";
    case CUDNN_STATUS_NOT_INITIALIZED:
      return "CUDNN_STATUS_NOT_INITIALIZED";
    case CUDNN_STATUS_BAD_PARAM:
      return "CUDNN_STATUS_BAD_PARAM";
    case CUDNN_STATUS_EXECUTION_FAILED:
      return "CUDNN_STATUS_EXECUTION_FAILED";
    default:
      return "CUDNN_STATUS_NOT_SUPPORTED";
  }
}

API void cudnnGetLastErrorString(char *text, size_t size) {
  snprintf(text, size, "see the emulator's log");
}

API int cudnnCreate(DnnHandle **handle) {
  if (checkRuntime() != OK) {
    return CUDNN_STATUS_NOT_INITIALIZED;
  }
  *handle = new DnnHandle;
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnDestroy(DnnHandle *handle) {
  delete handle;
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnSetStream(DnnHandle *handle, Stream *stream) {
  handle->stream = stream;
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnGetStream(DnnHandle *handle, Stream **stream) {
  *stream = handle->stream;
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnBackendCreateDescriptor(int type, Descriptor **descriptor) {
  *descriptor = new Descriptor{.type = type};
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnBackendDestroyDescriptor(Descriptor *descriptor) {
  delete descriptor;
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnBackendFinalize(Descriptor *descriptor) {
  for (const Descriptor &operation : partsOf(*descriptor, OPERATIONGRAPH_OPS)) {
    if (!isEmulated(operation)) {
      notEmulated("cuDNN's operation of type %d", operation.type);
      return CUDNN_STATUS_NOT_SUPPORTED;
    }
  }
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnBackendSetAttribute(Descriptor *descriptor, int attribute, int type, s64 count, const void *elements) {
  const char *bytes = static_cast<const char *>(elements);
  if (attribute == EXECUTION_PLAN_JSON_REPRESENTATION) {
    std::istringstream in(std::string(bytes, count));
    *descriptor = deserialize(in);
    return CUDNN_STATUS_SUCCESS;
  }

  // A handle is not kept, because its address would make the text of a plan differ between processes.
  if (type == CUDNN_TYPE_HANDLE) {
    return CUDNN_STATUS_SUCCESS;
  }

  descriptor->parts.erase(attribute);
  descriptor->values.erase(attribute);
  for (s64 i = 0; i < count; i++) {
    if (type == CUDNN_TYPE_BACKEND_DESCRIPTOR) {
      const Descriptor *part = static_cast<const Descriptor *const *>(elements)[i];
      descriptor->parts[attribute].push_back(*part);
    } else {
      s64 value = 0;
      memcpy(&value, bytes + i * sizeOfType(type), sizeOfType(type));
      descriptor->values[attribute].push_back(value);
    }
  }
  return CUDNN_STATUS_SUCCESS;
}

// This call sets count to the length of the attribute, and copies as many elements as there is room for. Both pointers may be null.
API int cudnnBackendGetAttribute(Descriptor *descriptor, int attribute, int type, s64 room, s64 *count, void *elements) {
  if (elements == nullptr) {
    room = 0;
  }

  s64 length = 0;
  if (type == CUDNN_TYPE_BACKEND_DESCRIPTOR) {
    std::vector<Descriptor> parts = partsOf(*descriptor, attribute);
    length = parts.size();
    for (s64 i = 0; i < std::min(length, room); i++) {
      *static_cast<Descriptor **>(elements)[i] = parts[i];
    }
  } else {
    std::vector<s64> values = valuesOf(*descriptor, attribute, type);
    length = values.size();
    for (s64 i = 0; i < std::min(length, room); i++) {
      memcpy(static_cast<char *>(elements) + i * sizeOfType(type), &values[i], sizeOfType(type));
    }
  }

  if (count != nullptr) {
    *count = length;
  }
  return CUDNN_STATUS_SUCCESS;
}

API int cudnnBackendExecute(DnnHandle *handle, Descriptor *plan, Descriptor *variantPack) {
  if (setting("CUDAEMU_CUDNN_FAILS", 0) != 0) {
    return CUDNN_STATUS_EXECUTION_FAILED;
  }

  const std::vector<s64> &ids = variantPack->values[VARIANT_PACK_UNIQUE_IDS];
  const std::vector<s64> &pointers = variantPack->values[VARIANT_PACK_DATA_POINTERS];
  std::map<s64, u64> addresses;
  for (size_t i = 0; i < ids.size(); i++) {
    addresses[ids[i]] = pointers[i];
  }

  const Descriptor &graph = plan->part(EXECUTION_PLAN_ENGINE_CONFIG).part(ENGINECFG_ENGINE).part(ENGINE_OPERATION_GRAPH);
  Work work = graphWork(currentDevice(), graph.parts.at(OPERATIONGRAPH_OPS), addresses);
  return enqueue(handle->stream, work) == OK ? CUDNN_STATUS_SUCCESS : CUDNN_STATUS_EXECUTION_FAILED;
}
