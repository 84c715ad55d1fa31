// This folder is the emulated GPU itself: an interpreter for the PTX that XLA emits. This header is all that the driver
// needs. The sections that the comments cite are those of NVIDIA's "Parallel Thread Execution ISA".
//
// The interpreter is deterministic: blocks, warps and threads run in a fixed order on the caller's thread.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "../emulator.h"

// A Dim is the size of a grid in blocks, or of a block in threads.
struct Dim {
  u32 x, y, z;
};

struct Module;
struct Program;

// A Kernel is an .entry of a module.
struct Kernel {
  struct Parameter {
    std::string name;
    u32 offset, size;  // They locate the parameter in the bytes that execute takes.
  };

  Module *module = nullptr;
  std::string name;
  std::string body;  // It is the text between the braces.
  std::vector<Parameter> parameters;
  u32 parameterBytes = 0;
  u32 requiredThreads = 0;          // It comes from .reqntid, and is 0 if any size of block will do.
  u32 maxThreads = 1024;            // It comes from .maxntid.
  u32 maxDynamicShared = 48 << 10;  // The driver raises it on request.

  // decode sets these.
  u32 staticShared = 0;
  std::shared_ptr<Program> program;
  std::string unsupported;  // It says why there is no program, and quotes the statement.
};

// A Module is a file of PTX that is loaded on one device.
struct Module {
  struct Global {
    u64 address, size;
  };

  int device = 0;
  std::map<std::string, Global> globals;  // Whoever unloads the module must release their addresses.
  std::vector<std::string> shared;        // These are the declarations of the variables in shared memory.
  std::map<std::string, Kernel> kernels;
};

// parseModule finds the kernels in the text, and allocates and initializes the variables on the module's device.
// It throws a Fault if the device is full, and a std::exception if it does not understand the text.
void parseModule(Module &module, std::string ptx);

// decode sets the kernel's program or, if the kernel has a statement that is not emulated, its field unsupported.
void decode(Kernel &kernel);

// execute runs a decoded kernel to its end. It throws a Fault that quotes the instruction if the kernel fails.
void execute(const Kernel &kernel, Dim grid, Dim block, u32 dynamicShared, const u8 *parameters);
