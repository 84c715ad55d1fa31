// This program stands in for nvidia-smi. It answers only --query-gpu=FIELDS --format=csv,noheader,nounits.
#include <cstdio>
#include <sstream>

#include "ledger.h"

namespace {

// valueOf returns a field as nvidia-smi prints it, or "" if the field is not emulated.
std::string valueOf(const Gpu &gpu, const std::string &field) {
  if (field == "name") {
    return gpu.card.name;
  }
  if (field == "compute_cap") {
    return std::to_string(gpu.card.major) + "." + std::to_string(gpu.card.minor);
  }
  if (field == "driver_version") {
    return driverVersion();
  }
  if (field == "uuid") {
    return gpu.uuid(false);
  }
  if (field == "memory.total") {
    return std::to_string(gpu.card.totalMiB);
  }

  // The user of a slice may not ask about the use of the whole card.
  const std::string hidden = "[Insufficient Permissions]";
  if (field == "memory.used") {
    return gpu.sliced ? hidden : std::to_string((usedBytes(gpu) + kMiB - 1) / kMiB);
  }
  if (field == "memory.free") {
    return gpu.sliced ? hidden : std::to_string(freeBytes(gpu) / kMiB);
  }
  return "";
}

}  // namespace

int main(int count, char **arguments) {
  constexpr int kInvalidArgument = 2;
  const std::string query = "--query-gpu=";

  std::string fields;
  bool hasFormat = false;
  for (int i = 1; i < count; i++) {
    std::string argument = arguments[i];
    if (argument.starts_with(query)) {
      fields = argument.substr(query.size());
    } else if (argument == "--format=csv,noheader,nounits") {
      hasFormat = true;
    } else {
      notEmulated("nvidia-smi %s", argument.c_str());
      return kInvalidArgument;
    }
  }
  if (fields.empty() || !hasFormat) {
    notEmulated("nvidia-smi without --query-gpu=FIELDS and --format=csv,noheader,nounits");
    return kInvalidArgument;
  }

  for (const Gpu &gpu : allGpus()) {
    std::string line;
    std::istringstream list(fields);
    for (std::string field; std::getline(list, field, ',');) {
      std::string value = valueOf(gpu, field);
      if (value.empty()) {
        notEmulated("nvidia-smi's field %s", field.c_str());
        return kInvalidArgument;
      }
      if (!line.empty()) {
        line += ", ";
      }
      line += value;
    }
    puts(line.c_str());
  }
  return 0;
}
