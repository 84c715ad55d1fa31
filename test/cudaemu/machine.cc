// This file builds the emulated machine from the environment.
#include "machine.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string_view>

namespace {

// kKinds goes from the slowest to the fastest.
// clang-format off
constexpr Kind kKinds[] = {
  // key        name                       major minor SMs  threads shared clock memory bus   cache total  usable context
    {"p100",    "Tesla P100-PCIE-16GB",    6,    0,    56,  2048,   64,    1329, 715,   4096, 4,    16384, 16269, 255},
    {"t4",      "Tesla T4",                7,    5,    40,  1024,   64,    1590, 5001,  256,  4,    15360, 14913, 105},
    {"l4",      "NVIDIA L4",               8,    9,    58,  1536,   100,   2040, 6251,  192,  48,   23034, 22491, 190},
    {"a100",    "NVIDIA A100-SXM4-80GB",   8,    0,    108, 2048,   164,   1410, 1593,  5120, 40,   81920, 81038, 420},
    {"h100",    "NVIDIA H100 80GB HBM3",   9,    0,    132, 2048,   228,   1980, 2619,  5120, 50,   81559, 81008, 530},
    {"rtx5090", "NVIDIA GeForce RTX 5090", 12,   0,    170, 1536,   100,   2407, 14001, 512,  96,   32607, 32110, 500},
};
// clang-format on

std::string textOf(const char *variable) {
  const char *text = getenv(variable);
  return text != nullptr ? text : "";
}

// listOf returns the entries of a variable that has a list with commas.
std::vector<std::string> listOf(const char *variable) {
  std::string text = textOf(variable);
  std::vector<std::string> entries;
  for (size_t start = 0; start < text.size();) {
    size_t end = std::min(text.find(',', start), text.size());
    entries.push_back(text.substr(start, end - start));
    start = end + 1;
  }
  return entries;
}

// settingOfGpu reads a variable that has one number for all GPUs, or a list with a number for each.
long settingOfGpu(const char *variable, size_t index, long otherwise) {
  std::vector<std::string> entries = listOf(variable);
  bool isList = textOf(variable).find(',') != std::string::npos;
  if (!isList) {
    return setting(variable, otherwise);
  }
  if (index >= entries.size() || entries[index].empty()) {
    return otherwise;
  }
  return long(atof(entries[index].c_str()));
}

// rankOf returns the position of a kind in kKinds.
int rankOf(std::string_view key) {
  for (size_t rank = 0; rank < std::size(kKinds); rank++) {
    if (key == kKinds[rank].key) {
      return rank;
    }
  }
  note("CUDAEMU_GPUS has the unknown kind \"%s\"; expected p100, t4, l4, a100, h100 or rtx5090", std::string(key).c_str());
  _exit(2);
}

// smallestSlice returns the MIG profile 1g.10gb of an A100.
Kind smallestSlice(const Kind &a100) {
  Kind slice = a100;
  slice.name = "NVIDIA A100-SXM4-80GB MIG 1g.10gb";
  slice.multiprocessors = 14;
  slice.memoryBusBits = a100.memoryBusBits / 8;
  slice.cacheMiB = a100.cacheMiB / 8;
  slice.usableMiB = 9728;
  slice.contextMiB = 75;
  return slice;
}

std::vector<Gpu> buildGpus() {
  bool mig = setting("CUDAEMU_MIG", 0) != 0;
  std::vector<std::string> keys = listOf("CUDAEMU_GPUS");
  if (keys.empty()) {
    keys.push_back(mig ? "a100" : "l4");
  }
  if (keys.size() > kMaxGpus) {
    note("CUDAEMU_GPUS has %zu entries; expected at most %d", keys.size(), kMaxGpus);
    _exit(2);
  }

  std::vector<Gpu> gpus;
  for (const std::string &key : keys) {
    Gpu gpu = {};
    gpu.index = gpus.size();
    gpu.card = kKinds[rankOf(key)];
    gpu.sliced = mig && key == "a100";
    gpu.takenBytes = settingOfGpu("CUDAEMU_TAKEN_MIB", gpu.index, 0) * kMiB;

    if (gpu.sliced) {
      gpu.device = smallestSlice(gpu.card);
    } else {
      gpu.card.totalMiB = settingOfGpu("CUDAEMU_MIB", gpu.index, gpu.card.totalMiB);
      gpu.device = gpu.card;
    }
    gpu.device.usableMiB = settingOfGpu("CUDAEMU_MIB", gpu.index, gpu.device.usableMiB);
    gpus.push_back(gpu);
  }
  return gpus;
}

// findGpu returns the GPU that an entry of CUDA_VISIBLE_DEVICES names, by its position or by a prefix of one UUID, or else null.
const Gpu *findGpu(const std::vector<Gpu> &ordered, const std::string &entry) {
  bool isUuid = entry.starts_with("GPU-") || entry.starts_with("MIG-");
  const Gpu *found = nullptr;
  for (size_t i = 0; i < ordered.size(); i++) {
    const Gpu &gpu = ordered[i];
    bool hasUuid = gpu.uuid(false).starts_with(entry) || gpu.uuid(gpu.sliced).starts_with(entry);
    bool matches = isUuid ? hasUuid : entry == std::to_string(i);
    if (!matches) {
      continue;
    }
    if (found != nullptr) {
      return nullptr;
    }
    found = &gpu;
  }
  return found;
}

// selectNamed applies CUDA_VISIBLE_DEVICES. As in CUDA, an invalid entry ends the list, and a repeated one hides all GPUs.
std::vector<Gpu> selectNamed(const std::vector<Gpu> &ordered) {
  std::vector<Gpu> named;
  bool seen[kMaxGpus] = {};
  for (const std::string &entry : listOf("CUDA_VISIBLE_DEVICES")) {
    const Gpu *gpu = findGpu(ordered, entry);
    if (gpu == nullptr) {
      break;
    }
    if (seen[gpu->index]) {
      return {};
    }
    seen[gpu->index] = true;
    named.push_back(*gpu);
  }
  return named;
}

std::vector<Gpu> selectVisible() {
  std::vector<Gpu> gpus = allGpus();
  if (textOf("CUDA_DEVICE_ORDER") != "PCI_BUS_ID") {
    std::stable_sort(gpus.begin(), gpus.end(), [](const Gpu &a, const Gpu &b) { return rankOf(a.card.key) > rankOf(b.card.key); });
  }
  if (getenv("CUDA_VISIBLE_DEVICES") != nullptr) {
    gpus = selectNamed(gpus);
  }

  // A process that can see a slice sees nothing else.
  for (const Gpu &gpu : gpus) {
    if (gpu.sliced) {
      return {gpu};
    }
  }
  return gpus;
}

}  // namespace

s64 Gpu::usableBytes() const {
  return device.usableMiB * kMiB;
}

u8 Gpu::uuidByte(bool ofSlice) const {
  return (ofSlice ? 0xb0 : 0xa0) + index;
}

std::string Gpu::uuid(bool ofSlice) const {
  char digits[3];
  snprintf(digits, sizeof digits, "%02x", uuidByte(ofSlice));

  std::string text = ofSlice ? "MIG" : "GPU";
  for (int groupBytes : {4, 2, 2, 2, 6}) {
    text += '-';
    for (int i = 0; i < groupBytes; i++) {
      text += digits;
    }
  }
  return text;
}

// These lists, like the emulator's other tables, are never destroyed, because the threads of streams outlive main.
const std::vector<Gpu> &allGpus() {
  static const auto *gpus = new std::vector<Gpu>(buildGpus());
  return *gpus;
}

const std::vector<Gpu> &visibleGpus() {
  static const auto *gpus = new std::vector<Gpu>(selectVisible());
  return *gpus;
}

bool isExclusive() {
  return setting("CUDAEMU_EXCLUSIVE", 0) != 0;
}

const char *driverVersion() {
  const char *version = getenv("CUDAEMU_DRIVER");
  if (version == nullptr || *version == '\0') {
    return "580.95.05";
  }
  return version;
}

int driverCudaVersion() {
  struct Branch {
    int driver;
    int cuda;
  };

  constexpr Branch kBranches[] = {{580, 13000}, {570, 12080}, {560, 12060}, {550, 12040}, {535, 12020}, {525, 12000}};
  constexpr int kOldestCuda = 11040;

  for (const Branch &branch : kBranches) {
    if (atoi(driverVersion()) >= branch.driver) {
      return branch.cuda;
    }
  }
  return kOldestCuda;
}
