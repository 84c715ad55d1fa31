// This header describes cuDNN's graphs. cuDNN's frontend, which is part of the plugin, builds attention from their operations.
#pragma once

#include <map>
#include <vector>

#include "driver.h"

// These are values of cudnnBackendDescriptorType_t, without the prefix CUDNN_BACKEND_.
enum {
  ENGINE_DESCRIPTOR = 2,
  ENGINECFG_DESCRIPTOR = 3,
  OPERATION_POINTWISE_DESCRIPTOR = 13,
  OPERATION_MATMUL_DESCRIPTOR = 19,
  OPERATION_REDUCTION_DESCRIPTOR = 22,
  OPERATION_RESHAPE_DESCRIPTOR = 31,
};

// These are values of cudnnBackendAttributeName_t, without the prefix CUDNN_ATTR_.
enum {
  POINTWISE_MODE = 0,
  POINTWISE_AXIS = 9,
  ENGINEHEUR_OPERATION_GRAPH = 201,
  ENGINEHEUR_RESULTS = 202,
  ENGINECFG_ENGINE = 300,
  ENGINECFG_SHARED_MEMORY_USED = 304,
  EXECUTION_PLAN_ENGINE_CONFIG = 401,
  EXECUTION_PLAN_JSON_REPRESENTATION = 405,
  OPERATION_POINTWISE_PW_DESCRIPTOR = 750,
  OPERATION_POINTWISE_XDESC = 751,
  OPERATION_POINTWISE_BDESC = 752,
  OPERATION_POINTWISE_YDESC = 753,
  OPERATION_POINTWISE_TDESC = 758,
  OPERATIONGRAPH_OPS = 801,
  OPERATIONGRAPH_ENGINE_GLOBAL_COUNT = 802,
  TENSOR_DATA_TYPE = 901,
  TENSOR_DIMENSIONS = 902,
  TENSOR_STRIDES = 903,
  TENSOR_UNIQUE_ID = 906,
  TENSOR_IS_VIRTUAL = 907,
  TENSOR_IS_BY_VALUE = 908,
  VARIANT_PACK_UNIQUE_IDS = 1000,
  VARIANT_PACK_DATA_POINTERS = 1001,
  ENGINE_OPERATION_GRAPH = 1300,
  OPERATION_MATMUL_ADESC = 1520,
  OPERATION_MATMUL_BDESC = 1521,
  OPERATION_MATMUL_CDESC = 1522,
  OPERATION_MATMUL_GEMM_M_OVERRIDE_DESC = 1525,
  OPERATION_MATMUL_GEMM_N_OVERRIDE_DESC = 1526,
  OPERATION_MATMUL_GEMM_K_OVERRIDE_DESC = 1527,
  REDUCTION_OPERATOR = 1600,
  OPERATION_REDUCTION_XDESC = 1610,
  OPERATION_REDUCTION_YDESC = 1611,
  OPERATION_REDUCTION_DESC = 1612,
  OPERATION_RESHAPE_XDESC = 2200,
  OPERATION_RESHAPE_YDESC = 2201,
};

// A Descriptor stands in for each kind of cuDNN's descriptors. An attribute is a list of numbers, or of copies of descriptors.
struct Descriptor {
  int type = 0;
  std::map<int, std::vector<s64>> values;
  std::map<int, std::vector<Descriptor>> parts;

  // value returns the first number of an attribute, or 0 if the attribute is not set.
  s64 value(int attribute) const {
    return values.contains(attribute) ? values.at(attribute).at(0) : 0;
  }

  const Descriptor &part(int attribute) const {
    return parts.at(attribute).at(0);
  }
};

// isEmulated reports whether graphWork knows the type of an operation.
bool isEmulated(const Descriptor &operation);

// graphWork returns the work that runs the operations on a device. The addresses are by the ids of the tensors. It reads the
// scalars that are passed by value at once, because they lie in the caller's memory.
Work graphWork(int device, const std::vector<Descriptor> &operations, const std::map<s64, u64> &addresses);
