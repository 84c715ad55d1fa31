// This file stands in for libcuda's launches of kernels. It also injects the faults that the settings ask for.
#include "launches.h"

#include <chrono>
#include <cstring>

// A LaunchConfig is laid out as the start of a CUlaunchConfig.
struct LaunchConfig {
  Dim grid;
  Dim block;
  u32 sharedBytes;
  Stream *stream;
};

namespace {

u64 volume(Dim size) {
  return u64(size.x) * size.y * size.z;
}

bool isValid(const Launch &launch) {
  constexpr u32 kMaxGridYZ = 65535;
  const Kernel &kernel = *launch.kernel;
  u64 threads = volume(launch.block);

  bool blockFits = threads > 0 && threads <= kernel.maxThreads;
  bool blockIsAsRequired = kernel.requiredThreads == 0 || threads == kernel.requiredThreads;
  bool gridFits = volume(launch.grid) > 0 && launch.grid.y <= kMaxGridYZ && launch.grid.z <= kMaxGridYZ;
  return blockFits && blockIsAsRequired && gridFits && launch.sharedBytes <= kernel.maxDynamicShared;
}

// injectFaults counts a kernel on a device, and throws the Fault that CUDAEMU_FAIL_DEVICE or CUDAEMU_WATCHDOG plans for it.
void injectFaults(int device) {
  static const long failingGpu = setting("CUDAEMU_FAIL_DEVICE", -1);
  static const long failAfter = setting("CUDAEMU_FAIL_AFTER", 0);
  static const long watchdog = setting("CUDAEMU_WATCHDOG", 0);
  static std::atomic<long> kernelsOfProcess;
  static std::atomic<long> kernelsOfFailingGpu;

  long number = ++kernelsOfProcess;
  if (watchdog > 1 && number == watchdog) {
    throw Fault{.code = LAUNCH_TIMEOUT, .why = "CUDAEMU_WATCHDOG asks for a timeout"};
  }

  if (visibleGpus()[device].index == failingGpu) {
    long numberOnGpu = ++kernelsOfFailingGpu;
    if (numberOnGpu > failAfter) {
      throw Fault{.code = ECC, .why = "CUDAEMU_FAIL_DEVICE asks for a memory error"};
    }
  }
}

void run(const Launch &launch, const std::vector<u8> &parameters) {
  const Kernel &kernel = *launch.kernel;
  auto start = std::chrono::steady_clock::now();

  try {
    injectFaults(kernel.module->device);
    execute(kernel, launch.grid, launch.block, launch.sharedBytes, parameters.data());
  } catch (Fault &fault) {
    fault.why += ", in kernel " + kernel.name;
    throw;
  }

  if (tracing()) {
    std::chrono::duration<double, std::micro> elapsed = std::chrono::steady_clock::now() - start;
    note("%s: %lu x %lu threads, %.0f us", kernel.name.c_str(), volume(launch.grid), volume(launch.block), elapsed.count());
  }
}

}  // namespace

Work launchWork(const Launch &launch) {
  const Kernel &kernel = *launch.kernel;
  if (!isValid(launch)) {
    note("the launch of %s is invalid", kernel.name.c_str());
    return nullptr;
  }

  std::vector<u8> parameters(kernel.parameterBytes);
  for (size_t i = 0; i < kernel.parameters.size(); i++) {
    const Kernel::Parameter &parameter = kernel.parameters[i];
    memcpy(&parameters[parameter.offset], launch.arguments[i], parameter.size);
  }
  return [launch, parameters] { run(launch, parameters); };
}

API int cuLaunchKernelEx(const LaunchConfig *config, Kernel *kernel, void **arguments, void **extra) {
  if (extra != nullptr) {
    return notEmulated("a launch with its arguments in one buffer");
  }
  if (kernel->module->device != deviceOf(config->stream)) {
    return BAD_HANDLE;
  }

  Launch launch = {
      .kernel = kernel, .grid = config->grid, .block = config->block, .sharedBytes = config->sharedBytes, .arguments = arguments};
  Work work = launchWork(launch);
  if (work == nullptr) {
    return INVALID;
  }
  return enqueue(config->stream, work);
}

API int cuLaunchKernel(Kernel *kernel, u32 gridX, u32 gridY, u32 gridZ, u32 blockX, u32 blockY, u32 blockZ, u32 sharedBytes, Stream *stream,
                       void **arguments, void **extra) {
  LaunchConfig config = {.grid = {gridX, gridY, gridZ}, .block = {blockX, blockY, blockZ}, .sharedBytes = sharedBytes, .stream = stream};
  return cuLaunchKernelEx(&config, kernel, arguments, extra);
}
