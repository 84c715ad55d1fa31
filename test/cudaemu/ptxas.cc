// The real ptxas and nvlink run as usual, with this library preloaded. When they end, this file appends the PTX to their cubin.
#include "ptxas.h"

#include <elf.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <sstream>

namespace {

// kMarker separates a cubin from its PTX, in which it is a comment.
constexpr char kMarker[] = "//PTX\n";

char **toolArguments;

// ptxInFile returns the PTX in a file that ptxas or nvlink has read.
std::string ptxInFile(const char *path) {
  std::stringstream stream;
  stream << std::ifstream(path).rdbuf();
  std::string content = stream.str();

  size_t start = content.starts_with(ELFMAG) ? content.rfind(kMarker) : 0;
  if (start == std::string::npos) {
    return "";
  }
  return content.c_str() + start;
}

// appendPtx appends the PTX of all inputs to the output. XLA names the inputs by absolute paths.
void appendPtx() {
  std::string ptx = kMarker;
  std::string output;
  for (char **argument = toolArguments + 1; *argument != nullptr; argument++) {
    if (strcmp(argument[-1], "-o") == 0) {
      output = *argument;
    } else if (**argument == '/') {
      ptx += ptxInFile(*argument);
    }
  }

  if (std::ifstream(output).good()) {
    std::ofstream(output, std::ios::app) << ptx << '\0';
  }
}

// watchTool runs at the start of each process. The C library passes it the arguments of main.
__attribute__((constructor)) void watchTool(int /*count*/, char **arguments) {
  const char *program = program_invocation_short_name;
  if (strcmp(program, "ptxas") == 0 || strcmp(program, "nvlink") == 0) {
    toolArguments = arguments;
    atexit(appendPtx);
  }
}

}  // namespace

std::string ptxOf(const char *image) {
  if (strncmp(image, ELFMAG, SELFMAG) != 0) {
    bool isPtx = strstr(image, ".version") != nullptr;
    return isPtx ? image : "";
  }

  // A cubin ends with its table of sections or with its table of segments.
  const auto *header = reinterpret_cast<const Elf64_Ehdr *>(image);
  size_t sectionsEnd = header->e_shoff + header->e_shnum * header->e_shentsize;
  size_t segmentsEnd = header->e_phoff + header->e_phnum * header->e_phentsize;
  const char *end = image + std::max(sectionsEnd, segmentsEnd);
  if (strncmp(end, kMarker, strlen(kMarker)) != 0) {
    return "";
  }
  return end;
}
