// This file defines every function that the plugin may call as one that logs its name and fails. XLA would otherwise report
// CUDA_ERROR_UNKNOWN without a name, or crash. The definitions are weak, so those in the other files replace them.
#include <string_view>

#include "emulator.h"

namespace {

constexpr int CUBLAS_STATUS_NOT_SUPPORTED = 15;
constexpr int CUDNN_STATUS_NOT_SUPPORTED = 3000;
constexpr int NVML_ERROR_NOT_SUPPORTED = 3;

// refuse logs a function's name, and returns the code with which its library says that something is not supported.
int refuse(const char *function) {
  notEmulated("%s", function);

  std::string_view name = function;
  if (name.starts_with("cublas")) {
    return CUBLAS_STATUS_NOT_SUPPORTED;
  }
  if (name.starts_with("cudnn")) {
    return CUDNN_STATUS_NOT_SUPPORTED;
  }
  if (name.starts_with("nvml")) {
    return NVML_ERROR_NOT_SUPPORTED;
  }
  return NOT_SUPPORTED;
}

}  // namespace

#define IMPORT(name)                     \
  API __attribute__((weak)) int name() { \
    return refuse(#name);                \
  }

// The script list-imports writes this file during the build.
#include "imports.inc"
