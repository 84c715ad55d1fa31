// This header describes a product of matrices, which is all that XLA asks of cuBLAS and cuBLASLt.
#pragma once

#include "driver.h"

// These are values of cublasStatus_t.
enum {
  CUBLAS_STATUS_SUCCESS = 0,
  CUBLAS_STATUS_NOT_INITIALIZED = 1,
  CUBLAS_STATUS_ALLOC_FAILED = 3,
  CUBLAS_STATUS_INVALID_VALUE = 7,
  CUBLAS_STATUS_EXECUTION_FAILED = 13,
  CUBLAS_STATUS_NOT_SUPPORTED = 15,
};

// These are values of cudaDataType.
enum {
  CUDA_R_32F = 0,
  CUDA_R_16F = 2,
  CUDA_R_16BF = 14
};

// These are values of cublasComputeType_t.
enum {
  CUBLAS_COMPUTE_32F = 68,
  CUBLAS_COMPUTE_32F_PEDANTIC = 69,
  CUBLAS_COMPUTE_32F_FAST_16BF = 75,
  CUBLAS_COMPUTE_32F_FAST_TF32 = 77
};

// These are the bits of cublasLtEpilogue_t, without the prefix CUBLASLT_.
enum {
  EPILOGUE_DEFAULT = 1,
  EPILOGUE_RELU = 2,
  EPILOGUE_BIAS = 4,
  EPILOGUE_GELU = 32,
  EPILOGUE_AUX = 128
};

// A Matrix is a batch of matrices in a device's memory. Its steps count elements.
struct Matrix {
  u64 address;
  int type;  // It is a cudaDataType.
  s64 rows;
  s64 columns;
  s64 rowStep;
  s64 columnStep;
  s64 batchStep;
};

// columnMajor returns a matrix whose columns are contiguous, and lie leading elements apart.
Matrix columnMajor(u64 address, int type, s64 rows, s64 columns, s64 leading, s64 batchStep);

Matrix transposed(Matrix matrix);

// A Product is d = activation(alpha a b + beta c + bias).
struct Product {
  Matrix a;
  Matrix b;
  Matrix c;
  Matrix d;
  float alpha;
  float beta;
  int batches;
  int computeType;
  int epilogue = EPILOGUE_DEFAULT;
  Matrix bias = {};       // It is one column, and is used with EPILOGUE_BIAS.
  Matrix auxiliary = {};  // It gets the values before the activation, with EPILOGUE_AUX.
};

// checkProduct returns a cublasStatus_t that says whether a product is valid and emulated.
int checkProduct(const Product &product);

// enqueueProduct checks a product, and adds it to a stream. It returns a cublasStatus_t.
int enqueueProduct(Product product, Stream *stream);
