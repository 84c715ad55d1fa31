// This file runs the operations of a cuDNN graph one by one, in float32, as far as attention needs them. A real engine fuses
// them into one kernel. A tensor is virtual if it exists only within the graph.
#include <algorithm>
#include <array>
#include <cmath>
#include <set>

#include "cudnn.h"
#include "floats.h"

namespace {

// These are values of cudnnDataType_t.
enum {
  CUDNN_DATA_FLOAT = 0,
  CUDNN_DATA_HALF = 2,
  CUDNN_DATA_INT32 = 4,
  CUDNN_DATA_BFLOAT16 = 9
};

// These are values of cudnnPointwiseMode_t.
enum {
  CUDNN_POINTWISE_ADD = 0,
  CUDNN_POINTWISE_MUL = 1,
  CUDNN_POINTWISE_DIV = 6,
  CUDNN_POINTWISE_SUB = 9,
  CUDNN_POINTWISE_EXP = 13,
  CUDNN_POINTWISE_LOG = 15,
  CUDNN_POINTWISE_IDENTITY = 21,
  CUDNN_POINTWISE_CMP_GT = 302,
  CUDNN_POINTWISE_CMP_GE = 303,
  CUDNN_POINTWISE_CMP_LT = 304,
  CUDNN_POINTWISE_LOGICAL_AND = 400,
  CUDNN_POINTWISE_GEN_INDEX = 501,
  CUDNN_POINTWISE_BINARY_SELECT = 601,
};

// These are values of cudnnReduceTensorOp_t.
enum {
  CUDNN_REDUCE_TENSOR_ADD = 0,
  CUDNN_REDUCE_TENSOR_MAX = 3
};

constexpr int kAxes = 4;
constexpr int kNoAttribute = -1;

// An element of a tensor counts as this many operations for CUDAEMU_MAX_WORK.
constexpr double kWorkPerElement = 100;

using Index = std::array<s64, kAxes>;

[[noreturn]] void refuse(const char *what, int value) {
  throw Fault{.code = NOT_SUPPORTED, .why = std::string("cuDNN's ") + what + " " + std::to_string(value)};
}

template <class Visit>
void forEachIndex(Index size, Visit visit) {
  for (s64 batch = 0; batch < size[0]; batch++) {
    for (s64 head = 0; head < size[1]; head++) {
      for (s64 row = 0; row < size[2]; row++) {
        for (s64 column = 0; column < size[3]; column++) {
          visit(Index{batch, head, row, column});
        }
      }
    }
  }
}

// A Tensor is a view with four axes, laid out as its descriptor says. An axis of size 1 has the step 0, so it is broadcast.
struct Tensor {
  Index size = {1, 1, 1, 1};
  Index step = {};
  s64 extent = 1;  // It counts the elements from the first to the last, with the gaps.
  float *data = nullptr;

  explicit Tensor(const Descriptor &descriptor) {
    const std::vector<s64> &sizes = descriptor.values.at(TENSOR_DIMENSIONS);
    const std::vector<s64> &strides = descriptor.values.at(TENSOR_STRIDES);
    for (size_t i = 0; i < sizes.size(); i++) {
      size_t axis = kAxes - sizes.size() + i;
      size.at(axis) = sizes[i];
      step.at(axis) = sizes[i] > 1 ? strides[i] : 0;
      extent += (sizes[i] - 1) * strides[i];
    }

    // The strides of a virtual tensor may overlap. They matter only where they transpose it.
    if (descriptor.value(TENSOR_IS_VIRTUAL) && step.back() == 1) {
      extent = 1;
      for (int axis = kAxes - 1; axis >= 0; axis--) {
        step[axis] = size[axis] > 1 ? extent : 0;
        extent *= size[axis];
      }
    }
  }

  s64 offset(Index index) const {
    return index[0] * step[0] + index[1] * step[1] + index[2] * step[2] + index[3] * step[3];
  }

  float &operator[](Index index) const {
    return data[offset(index)];
  }
};

bool isTensor(const Descriptor &descriptor) {
  return descriptor.values.contains(TENSOR_UNIQUE_ID);
}

s64 idOf(const Descriptor &tensor) {
  return tensor.value(TENSOR_UNIQUE_ID);
}

// resultAttribute returns the attribute that has an operation's result, or kNoAttribute if the operation is not emulated.
int resultAttribute(const Descriptor &operation) {
  switch (operation.type) {
    case OPERATION_POINTWISE_DESCRIPTOR:
      return OPERATION_POINTWISE_YDESC;
    case OPERATION_MATMUL_DESCRIPTOR:
      return OPERATION_MATMUL_CDESC;
    case OPERATION_REDUCTION_DESCRIPTOR:
      return OPERATION_REDUCTION_YDESC;
    case OPERATION_RESHAPE_DESCRIPTOR:
      return OPERATION_RESHAPE_YDESC;
    default:
      return kNoAttribute;
  }
}

const Descriptor &resultOf(const Descriptor &operation) {
  return operation.part(resultAttribute(operation));
}

float loadElement(const void *elements, int type, s64 offset) {
  switch (type) {
    case CUDNN_DATA_FLOAT:
      return static_cast<const float *>(elements)[offset];
    case CUDNN_DATA_INT32:
      return static_cast<const s32 *>(elements)[offset];
    case CUDNN_DATA_HALF:
      return fromF16(static_cast<const u16 *>(elements)[offset]);
    case CUDNN_DATA_BFLOAT16:
      return fromBF16(static_cast<const u16 *>(elements)[offset]);
    default:
      refuse("input of type", type);
  }
}

void storeElement(void *elements, int type, s64 offset, float value) {
  switch (type) {
    case CUDNN_DATA_FLOAT:
      static_cast<float *>(elements)[offset] = value;
      return;
    case CUDNN_DATA_HALF:
      static_cast<u16 *>(elements)[offset] = toF16(value);
      return;
    case CUDNN_DATA_BFLOAT16:
      static_cast<u16 *>(elements)[offset] = toBF16(value);
      return;
    default:
      refuse("output of type", type);
  }
}

// applyPointwise computes one element. The operands have cuDNN's names, and a truth value is 0 or 1.
float applyPointwise(int mode, float x, float b, float t) {
  switch (mode) {
    case CUDNN_POINTWISE_ADD:
      return x + b;
    case CUDNN_POINTWISE_MUL:
      return x * b;
    case CUDNN_POINTWISE_DIV:
      return x / b;
    case CUDNN_POINTWISE_SUB:
      return x - b;
    case CUDNN_POINTWISE_EXP:
      return std::exp(x);
    case CUDNN_POINTWISE_LOG:
      return std::log(x);
    case CUDNN_POINTWISE_IDENTITY:
      return x;
    case CUDNN_POINTWISE_CMP_GT:
      return x > b;
    case CUDNN_POINTWISE_CMP_GE:
      return x >= b;
    case CUDNN_POINTWISE_CMP_LT:
      return x < b;
    case CUDNN_POINTWISE_LOGICAL_AND:
      return x != 0 && b != 0;
    case CUDNN_POINTWISE_BINARY_SELECT:
      return t != 0 ? x : b;
    default:
      refuse("pointwise mode", mode);
  }
}

// An Evaluation is one run of a graph.
class Evaluation {
 public:
  Evaluation(int device, const std::map<s64, u64> &addresses) : device(device), addresses(addresses) {}

  // readScalar reads a tensor that is passed by value from the host's memory.
  void readScalar(const Descriptor &tensor) {
    const void *host = reinterpret_cast<const void *>(addresses.at(idOf(tensor)));
    int type = tensor.value(TENSOR_DATA_TYPE) == CUDNN_DATA_INT32 ? CUDNN_DATA_INT32 : CUDNN_DATA_FLOAT;
    contents[idOf(tensor)] = {loadElement(host, type, 0)};
  }

  // run computes each operation after those that give its inputs. A graph lists them in any order.
  void run(std::vector<Descriptor> operations) {
    for (const Descriptor &operation : operations) {
      pending.insert(idOf(resultOf(operation)));
    }

    while (!operations.empty()) {
      auto next = std::find_if(operations.begin(), operations.end(), [this](const Descriptor &operation) { return isReady(operation); });
      if (next == operations.end()) {
        throw Fault{.code = LAUNCH_FAILED, .why = "cuDNN's graph has a cycle"};
      }

      const Descriptor &result = resultOf(*next);
      if (tracing()) {
        note("cuDNN's operation of type %d computes tensor %ld", next->type, idOf(result));
      }
      compute(*next);
      finish(result);
      operations.erase(next);
    }
  }

 private:
  bool isReady(const Descriptor &operation) const {
    for (const auto &[attribute, parts] : operation.parts) {
      bool isInput = attribute != resultAttribute(operation) && isTensor(parts[0]);
      if (isInput && pending.contains(idOf(parts[0]))) {
        return false;
      }
    }
    return true;
  }

  u8 *deviceBytes(const Descriptor &descriptor) const {
    int type = descriptor.value(TENSOR_DATA_TYPE);
    bool isNarrow = type == CUDNN_DATA_HALF || type == CUDNN_DATA_BFLOAT16;
    size_t elementSize = isNarrow ? sizeof(u16) : sizeof(u32);
    return hostBytes(device, addresses.at(idOf(descriptor)), Tensor(descriptor).extent * elementSize);
  }

  // input returns a tensor that was computed before, or else loads it from the device.
  Tensor input(const Descriptor &descriptor) {
    Tensor tensor(descriptor);
    std::vector<float> &content = contents[idOf(descriptor)];
    if (content.empty()) {
      const u8 *bytes = deviceBytes(descriptor);
      int type = descriptor.value(TENSOR_DATA_TYPE);
      for (s64 i = 0; i < tensor.extent; i++) {
        content.push_back(loadElement(bytes, type, i));
      }
    }
    tensor.data = content.data();
    return tensor;
  }

  // output returns a new tensor for an operation's result, filled with one value.
  Tensor output(const Descriptor &operation, float initial) {
    const Descriptor &descriptor = resultOf(operation);
    Tensor tensor(descriptor);
    std::vector<float> &content = contents[idOf(descriptor)];
    content.assign(tensor.extent, initial);
    tensor.data = content.data();
    return tensor;
  }

  // finish rounds a result of type bfloat16, and writes a result that is not virtual to the device.
  void finish(const Descriptor &descriptor) {
    pending.erase(idOf(descriptor));
    Tensor tensor = input(descriptor);
    int type = descriptor.value(TENSOR_DATA_TYPE);

    if (type == CUDNN_DATA_BFLOAT16) {
      for (float &value : contents[idOf(descriptor)]) {
        value = fromBF16(toBF16(value));
      }
    }

    if (!descriptor.value(TENSOR_IS_VIRTUAL)) {
      u8 *bytes = deviceBytes(descriptor);
      forEachIndex(tensor.size, [&](Index index) { storeElement(bytes, type, tensor.offset(index), tensor[index]); });
    }
  }

  void compute(const Descriptor &operation) {
    switch (operation.type) {
      case OPERATION_POINTWISE_DESCRIPTOR:
        return pointwise(operation);
      case OPERATION_MATMUL_DESCRIPTOR:
        return matmul(operation);
      case OPERATION_REDUCTION_DESCRIPTOR:
        return reduce(operation);
      case OPERATION_RESHAPE_DESCRIPTOR:
        return reshape(operation);
    }
  }

  void pointwise(const Descriptor &operation) {
    const Descriptor &settings = operation.part(OPERATION_POINTWISE_PW_DESCRIPTOR);
    int mode = settings.value(POINTWISE_MODE);
    Tensor y = output(operation, 0);

    if (mode == CUDNN_POINTWISE_GEN_INDEX) {
      int axis = settings.value(POINTWISE_AXIS);
      forEachIndex(y.size, [&](Index index) { y[index] = index.at(axis); });
      return;
    }

    // x takes the place of the operands that the mode does not have.
    Tensor x = input(operation.part(OPERATION_POINTWISE_XDESC));
    Tensor b = operation.parts.contains(OPERATION_POINTWISE_BDESC) ? input(operation.part(OPERATION_POINTWISE_BDESC)) : x;
    Tensor t = operation.parts.contains(OPERATION_POINTWISE_TDESC) ? input(operation.part(OPERATION_POINTWISE_TDESC)) : x;
    forEachIndex(y.size, [&](Index index) { y[index] = applyPointwise(mode, x[index], b[index], t[index]); });
  }

  // overriddenSizes returns the size of one of a matmul's dimensions for each of the batches, as attention with lengths gives it.
  std::vector<s64> overriddenSizes(const Descriptor &operation, int attribute, s64 batches, s64 size) {
    std::vector<s64> sizes(batches, size);
    if (operation.parts.contains(attribute)) {
      Tensor overrides = input(operation.part(attribute));
      for (s64 batch = 0; batch < batches; batch++) {
        sizes[batch] = std::min(size, static_cast<s64>(overrides[{batch, 0, 0, 0}]));
      }
    }
    return sizes;
  }

  // Beyond the overridden sizes, a result in the device's memory is undefined, so it gets NaN.
  void matmul(const Descriptor &operation) {
    Tensor a = input(operation.part(OPERATION_MATMUL_ADESC));
    Tensor b = input(operation.part(OPERATION_MATMUL_BDESC));
    Tensor c = output(operation, resultOf(operation).value(TENSOR_IS_VIRTUAL) ? 0 : NAN);

    std::vector<s64> rows = overriddenSizes(operation, OPERATION_MATMUL_GEMM_M_OVERRIDE_DESC, c.size[0], c.size[2]);
    std::vector<s64> columns = overriddenSizes(operation, OPERATION_MATMUL_GEMM_N_OVERRIDE_DESC, c.size[0], c.size[3]);
    std::vector<s64> terms = overriddenSizes(operation, OPERATION_MATMUL_GEMM_K_OVERRIDE_DESC, c.size[0], a.size[3]);

    forEachIndex(c.size, [&](Index index) {
      auto [batch, head, row, column] = index;
      if (row >= rows[batch] || column >= columns[batch]) {
        return;
      }

      const float *left = &a[{batch, head, row, 0}];
      const float *right = &b[{batch, head, 0, column}];

      float sum = 0;
      for (s64 k = 0; k < terms[batch]; k++) {
        sum = std::fma(left[k * a.step[3]], right[k * b.step[2]], sum);
      }
      c[index] = sum;
    });
  }

  // reduce relies on broadcasting: all indexes along a reduced axis name the same element of the result.
  void reduce(const Descriptor &operation) {
    int reduction = operation.part(OPERATION_REDUCTION_DESC).value(REDUCTION_OPERATOR);
    Tensor x = input(operation.part(OPERATION_REDUCTION_XDESC));

    if (reduction == CUDNN_REDUCE_TENSOR_ADD) {
      Tensor y = output(operation, 0);
      forEachIndex(x.size, [&](Index index) { y[index] += x[index]; });
    } else if (reduction == CUDNN_REDUCE_TENSOR_MAX) {
      Tensor y = output(operation, -INFINITY);
      forEachIndex(x.size, [&](Index index) { y[index] = std::max(y[index], x[index]); });
    } else {
      refuse("reduction", reduction);
    }
  }

  // reshape keeps the order of the elements in memory. The result's strides may transpose them.
  void reshape(const Descriptor &operation) {
    Tensor x = input(operation.part(OPERATION_RESHAPE_XDESC));
    Tensor y = output(operation, 0);
    std::copy_n(x.data, std::min(x.extent, y.extent), y.data);
  }

  int device;
  std::map<s64, u64> addresses;
  std::map<s64, std::vector<float>> contents;
  std::set<s64> pending;  // These results are not computed yet.
};

}  // namespace

bool isEmulated(const Descriptor &operation) {
  return resultAttribute(operation) != kNoAttribute;
}

Work graphWork(int device, const std::vector<Descriptor> &operations, const std::map<s64, u64> &addresses) {
  Evaluation prepared(device, addresses);
  double elements = 0;
  for (const Descriptor &operation : operations) {
    for (const auto &[attribute, parts] : operation.parts) {
      if (!isTensor(parts[0])) {
        continue;
      }
      elements += Tensor(parts[0]).extent;
      if (parts[0].value(TENSOR_IS_BY_VALUE)) {
        prepared.readScalar(parts[0]);
      }
    }
  }

  if (skipsWork(kWorkPerElement * elements)) {
    return [] {};
  }

  // The work may run many times in a CUDA graph, so each run starts from a copy.
  return [prepared, operations] {
    Evaluation evaluation = prepared;
    evaluation.run(operations);
  };
}
