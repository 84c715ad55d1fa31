// This file multiplies matrices of float32, float16 and bfloat16. Each sum is in float32, with fused multiply-adds in the order
// of the inner index, so the bits depend neither on the shapes nor on the host's processor.
#include "product.h"

#include <algorithm>
#include <cmath>

#include "floats.h"

namespace {

// The result is computed in tiles, whose sums fit in the vector registers of the host.
constexpr int kTileRows = 32;
constexpr int kTileColumns = 6;

using Tile = float[kTileColumns][kTileRows];

// A View reads and writes one matrix of a batch.
class View {
 public:
  View() = default;

  // This constructor throws a Fault unless the device owns all of the matrix.
  View(const Matrix &matrix, int device, s64 batch) : matrix(matrix) {
    s64 elementSize = matrix.type == CUDA_R_32F ? sizeof(float) : sizeof(u16);
    s64 extent = offset(matrix.rows - 1, matrix.columns - 1) + 1;
    bytes = hostBytes(device, matrix.address + batch * matrix.batchStep * elementSize, extent * elementSize);
  }

  float get(s64 row, s64 column) const {
    if (matrix.type == CUDA_R_32F) {
      return reinterpret_cast<float *>(bytes)[offset(row, column)];
    }
    u16 narrow = reinterpret_cast<u16 *>(bytes)[offset(row, column)];
    return matrix.type == CUDA_R_16BF ? fromBF16(narrow) : fromF16(narrow);
  }

  void set(s64 row, s64 column, float value) const {
    if (matrix.type == CUDA_R_32F) {
      reinterpret_cast<float *>(bytes)[offset(row, column)] = value;
      return;
    }
    reinterpret_cast<u16 *>(bytes)[offset(row, column)] = matrix.type == CUDA_R_16BF ? toBF16(value) : toF16(value);
  }

 private:
  s64 offset(s64 row, s64 column) const {
    return row * matrix.rowStep + column * matrix.columnStep;
  }

  Matrix matrix = {};
  u8 *bytes = nullptr;
};

// pack returns the rows of a factor in panels of height rows, each panel column by column, and rounded as computeType asks.
// The last panel is padded with zeros.
std::vector<float> pack(const Matrix &matrix, int device, s64 batch, int height, int computeType) {
  View view(matrix, device, batch);
  s64 paddedRows = (matrix.rows + height - 1) / height * height;
  std::vector<float> panels(paddedRows * matrix.columns);

  for (s64 first = 0; first < matrix.rows; first += height) {
    float *panel = panels.data() + first * matrix.columns;
    s64 rows = std::min<s64>(height, matrix.rows - first);
    for (s64 column = 0; column < matrix.columns; column++) {
      for (s64 row = 0; row < rows; row++) {
        panel[column * height + row] = view.get(first + row, column);
      }
    }
  }

  if (computeType == CUBLAS_COMPUTE_32F_FAST_TF32) {
    for (float &value : panels) {
      value = toTF32(value);
    }
  }
  if (computeType == CUBLAS_COMPUTE_32F_FAST_16BF) {
    for (float &value : panels) {
      value = fromBF16(toBF16(value));
    }
  }
  return panels;
}

// accumulate adds the product of a panel of a and a panel of the transposed b to a tile.
inline void accumulate(Tile &sums, const float *left, const float *right, s64 depth) {
  for (s64 k = 0; k < depth; k++) {
#pragma GCC unroll 6
    for (int column = 0; column < kTileColumns; column++) {
#pragma omp simd
      for (int row = 0; row < kTileRows; row++) {
        sums[column][row] = std::fma(left[k * kTileRows + row], right[k * kTileColumns + column], sums[column][row]);
      }
    }
  }
}

// activate applies the epilogue's activation. cuBLASLt's GELU is the approximation with tanh.
float activate(float x, int epilogue) {
  if (epilogue & EPILOGUE_RELU) {
    return std::max(x, 0.0f);
  }
  if (epilogue & EPILOGUE_GELU) {
    constexpr float kSqrtTwoOverPi = 0.7978845608f;
    constexpr float kCubicFactor = 0.044715f;
    return 0.5f * x * (1 + std::tanh(kSqrtTwoOverPi * (x + kCubicFactor * x * x * x)));
  }
  return x;
}

// multiply computes one product of a batch.
void multiply(const Product &product, int device, s64 batch) {
  std::vector<float> left = pack(product.a, device, batch, kTileRows, product.computeType);
  std::vector<float> right = pack(transposed(product.b), device, batch, kTileColumns, product.computeType);
  s64 depth = product.a.columns;

  bool addsC = product.beta != 0;
  bool addsBias = product.epilogue & EPILOGUE_BIAS;
  bool keepsAuxiliary = product.epilogue & EPILOGUE_AUX;
  View c = addsC ? View(product.c, device, batch) : View();
  View bias = addsBias ? View(product.bias, device, batch) : View();
  View auxiliary = keepsAuxiliary ? View(product.auxiliary, device, batch) : View();
  View d(product.d, device, batch);

  for (s64 firstRow = 0; firstRow < product.d.rows; firstRow += kTileRows) {
    for (s64 firstColumn = 0; firstColumn < product.d.columns; firstColumn += kTileColumns) {
      Tile sums = {};
      accumulate(sums, left.data() + firstRow * depth, right.data() + firstColumn * depth, depth);

      s64 rowEnd = std::min(firstRow + kTileRows, product.d.rows);
      s64 columnEnd = std::min(firstColumn + kTileColumns, product.d.columns);
      for (s64 column = firstColumn; column < columnEnd; column++) {
        for (s64 row = firstRow; row < rowEnd; row++) {
          float value = product.alpha * sums[column - firstColumn][row - firstRow];
          if (addsC) {
            value += product.beta * c.get(row, column);
          }
          if (addsBias) {
            value += bias.get(row, 0);
          }
          if (keepsAuxiliary) {
            auxiliary.set(row, column, value);
          }
          d.set(row, column, activate(value, product.epilogue));
        }
      }
    }
  }
}

// hasValidSteps reports whether the columns or the rows of a matrix are contiguous, and do not overlap.
bool hasValidSteps(const Matrix &matrix) {
  bool byColumns = matrix.rowStep == 1 && matrix.columnStep >= matrix.rows;
  bool byRows = matrix.columnStep == 1 && matrix.rowStep >= matrix.columns;
  return byColumns || byRows;
}

// hasListedTypes reports whether the tables in cuBLAS's manual list the product's types, as far as they sum in float32.
bool hasListedTypes(const Product &product) {
  int input = product.a.type;
  int output = product.d.type;
  bool inputsAreValid = (input == CUDA_R_32F || input == CUDA_R_16F || input == CUDA_R_16BF) && product.b.type == input;
  bool outputsAreValid = (output == input || output == CUDA_R_32F) && product.c.type == output;

  bool isExact = product.computeType == CUBLAS_COMPUTE_32F || product.computeType == CUBLAS_COMPUTE_32F_PEDANTIC;
  bool isFast = product.computeType == CUBLAS_COMPUTE_32F_FAST_TF32 || product.computeType == CUBLAS_COMPUTE_32F_FAST_16BF;
  return inputsAreValid && outputsAreValid && (isExact || (isFast && input == CUDA_R_32F));
}

}  // namespace

Matrix columnMajor(u64 address, int type, s64 rows, s64 columns, s64 leading, s64 batchStep) {
  return {.address = address, .type = type, .rows = rows, .columns = columns, .rowStep = 1, .columnStep = leading, .batchStep = batchStep};
}

Matrix transposed(Matrix matrix) {
  std::swap(matrix.rows, matrix.columns);
  std::swap(matrix.rowStep, matrix.columnStep);
  return matrix;
}

int checkProduct(const Product &product) {
  bool stepsAreValid = hasValidSteps(product.a) && hasValidSteps(product.b) && hasValidSteps(product.d);
  bool shapesMatch = product.a.columns == product.b.rows && product.a.rows == product.d.rows && product.b.columns == product.d.columns;
  if (!stepsAreValid || !shapesMatch) {
    return CUBLAS_STATUS_INVALID_VALUE;
  }

  if (!hasListedTypes(product)) {
    notEmulated("a product of types %d x %d = %d, computed as %d", product.a.type, product.b.type, product.d.type, product.computeType);
    return CUBLAS_STATUS_NOT_SUPPORTED;
  }

  constexpr int kKnownEpilogues = EPILOGUE_DEFAULT | EPILOGUE_RELU | EPILOGUE_BIAS | EPILOGUE_GELU | EPILOGUE_AUX;
  if (product.epilogue & ~kKnownEpilogues) {
    notEmulated("a product with epilogue %d", product.epilogue);
    return CUBLAS_STATUS_NOT_SUPPORTED;
  }
  return CUBLAS_STATUS_SUCCESS;
}

int enqueueProduct(Product product, Stream *stream) {
  if (int status = checkProduct(product)) {
    return status;
  }

  bool allowsTF32 = setting("NVIDIA_TF32_OVERRIDE", 1) != 0;
  if (product.computeType == CUBLAS_COMPUTE_32F_FAST_TF32 && !allowsTF32) {
    product.computeType = CUBLAS_COMPUTE_32F;
  }

  if (tracing()) {
    note("product %d x %ld x %ld x %ld of types %d = %d, computed as %d, epilogue %d", product.batches, product.d.rows, product.d.columns,
         product.a.columns, product.a.type, product.d.type, product.computeType, product.epilogue);
  }

  // Skipped work is still enqueued, so that a captured graph is not empty.
  bool skips = skipsWork(2.0 * product.batches * product.d.rows * product.d.columns * product.a.columns);
  int batches = skips ? 0 : product.batches;
  int device = currentDevice();
  int error = enqueue(stream, [product, device, batches] {
    for (int batch = 0; batch < batches; batch++) {
      multiply(product, device, batch);
    }
  });
  return error == OK ? CUBLAS_STATUS_SUCCESS : CUBLAS_STATUS_EXECUTION_FAILED;
}
