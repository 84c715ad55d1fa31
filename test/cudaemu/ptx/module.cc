// This file parses the top level of a module: its kernels' signatures and its variables ("Directives").
// A kernel's body stays text until the kernel is asked for.
#include <cstring>

#include "ptx.h"
#include "syntax.h"

namespace ptx {
namespace {

bool contains(std::string_view text, std::string_view part) {
  return text.find(part) != text.npos;
}

void blankComments(std::string &text) {
  for (size_t at = text.find("//"); at != text.npos; at = text.find("//", at)) {
    while (at < text.size() && text[at] != '\n') {
      text[at++] = ' ';
    }
  }
}

// closingBrace returns the position of the brace that matches the one at `open`.
size_t closingBrace(std::string_view text, size_t open) {
  int depth = 0;
  for (size_t at = open; at < text.size(); at++) {
    if (text[at] == '{') {
      depth++;
    } else if (text[at] == '}' && --depth == 0) {
      return at;
    }
  }
  refuse("end of the block", text.substr(open, 80));
}

// threadsIn returns the product of the sizes after a directive such as ".reqntid 128, 1, 1", or `otherwise` if it is absent.
u32 threadsIn(std::string_view directives, std::string_view name, u32 otherwise) {
  size_t at = directives.find(name);
  if (at == directives.npos) {
    return otherwise;
  }

  std::string_view sizes = directives.substr(at + name.size());
  u32 threads = 1;
  for (std::string_view size : split(sizes.substr(0, sizes.find('.')), ",")) {
    threads *= parseNumber(size);
  }
  return threads;
}

// addKernel takes a head such as ".visible .entry name(.param .u64 a, .param .u64 b) .reqntid 128, 1, 1".
void addKernel(Module &module, std::string_view head, std::string_view body) {
  size_t nameStart = head.find(".entry") + std::strlen(".entry");
  size_t open = head.find('(');
  size_t close = head.find(')');
  std::string name(trim(head.substr(nameStart, open - nameStart)));

  Kernel kernel;
  kernel.module = &module;
  kernel.name = name;
  kernel.body = body;
  kernel.requiredThreads = threadsIn(head.substr(close), ".reqntid", kernel.requiredThreads);
  kernel.maxThreads = threadsIn(head.substr(close), ".maxntid", kernel.maxThreads);

  for (std::string_view declaration : split(head.substr(open + 1, close - open - 1), ",")) {
    Variable parameter = parseVariable(declaration);
    u32 offset = place(parameter, kernel.parameterBytes);
    kernel.parameters.push_back({.name = parameter.name, .offset = offset, .size = u32(parameter.size)});
  }
  module.kernels[name] = std::move(kernel);
}

// addGlobal allocates a variable in global or constant memory. Its initializer is empty, a number, or a list in braces.
void addGlobal(Module &module, std::string_view declaration, std::string_view initializer) {
  Variable variable = parseVariable(declaration);
  u64 address = 0;
  if (allocate(module.device, std::max<u64>(variable.size, 1), &address) != OK) {
    throw Fault{NO_MEMORY, "no memory for the variable " + variable.name};
  }
  module.globals[variable.name] = {.address = address, .size = variable.size};

  if (initializer.starts_with('{')) {
    initializer = initializer.substr(1, initializer.size() - 2);
  }
  std::vector<std::string_view> elements = split(initializer, ",");
  if (elements.size() * variable.elementSize > variable.size) {
    refuse("size of the variable", variable.name);
  }

  u8 *bytes = hostBytes(module.device, address, variable.size);
  for (std::string_view element : elements) {
    u64 value = parseNumber(element);
    std::memcpy(bytes, &value, variable.elementSize);
    bytes += variable.elementSize;
  }
}

// parseDirective reads the directive at the start of the text, and returns the rest of the text.
std::string_view parseDirective(Module &module, std::string_view text) {
  std::string_view first = text.substr(0, text.find_first_of(kBlanks));
  bool endsWithLine = first == ".version" || first == ".target" || first == ".address_size" || first == ".file";
  if (endsWithLine) {
    return text.substr(std::min(text.find('\n'), text.size()));
  }

  // Every other directive is "head;", "head = initializer;" or "head { body }".
  size_t headEnd = text.find_first_of(";={");
  if (headEnd == text.npos) {
    refuse("directive", first);
  }
  std::string_view head = trim(text.substr(0, headEnd));
  bool hasBody = text[headEnd] == '{';
  size_t end = hasBody ? closingBrace(text, headEnd) : text.find(';', headEnd);
  if (end == text.npos) {
    refuse("directive", head);
  }
  std::string_view content = end == headEnd ? "" : trim(text.substr(headEnd + 1, end - headEnd - 1));

  if (contains(head, ".entry") && hasBody) {
    addKernel(module, head, content);
  } else if (contains(head, ".shared")) {
    module.shared.emplace_back(head);
  } else if (contains(head, ".func") || first == ".extern") {
    // A kernel that uses a function or another module's variable is refused when it is decoded.
  } else if (first == ".section" || first == ".pragma") {
    // These are for debuggers and for the optimizer.
  } else if (contains(head, ".global") || contains(head, ".const")) {
    addGlobal(module, head, content);
  } else {
    refuse("directive", head);
  }
  return text.substr(end + 1);
}

}  // namespace
}  // namespace ptx

void parseModule(Module &module, std::string text) {
  ptx::blankComments(text);

  std::string_view rest = ptx::trim(text);
  while (!rest.empty()) {
    rest = ptx::trim(rest.starts_with(';') ? rest.substr(1) : ptx::parseDirective(module, rest));
  }
}
