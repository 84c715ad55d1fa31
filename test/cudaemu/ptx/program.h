// A Program is a decoded kernel: decode.cc makes it, and execute.cc runs it.
#pragma once

#include <string>
#include <vector>

#include "warp.h"

namespace ptx {

struct Instruction {
  enum Kind {
    Plain,       // It runs its operation.
    Collective,  // It waits until the lanes in `members` have arrived, and then runs its operation.
    Branch,      // It continues at `target`.
    Barrier,     // It waits for all threads of the block.
    Exit,        // It ends the thread.
  };

  Kind kind = Plain;
  Operation operation;
  LaneMask members = 0;
  u32 target = 0;

  // A guard is the "@p" or "@!p" before an instruction ("Predicated Execution").
  bool isGuarded = false;
  bool isGuardNegated = false;
  Register guard;
};

struct Constant {
  Register cells;
  u64 value;
};

// A SpecialRegister tells a thread where it is ("Special Registers").
struct SpecialRegister {
  enum Kind {
    Tid,
    Ntid,
    Ctaid,
    Nctaid,
    LaneId,
    WarpId
  };

  Register cells;
  Kind kind;
  int axis;  // It is 0 for x, 1 for y and 2 for z.
};

// A RegisterFile describes the registers of one warp.
struct RegisterFile {
  u32 bytes = 0;
  std::vector<Constant> constants;
  std::vector<SpecialRegister> specials;
};

}  // namespace ptx

struct Program {
  std::vector<ptx::Instruction> instructions;
  std::vector<std::string> source;  // It has the text of each instruction, for faults.
  ptx::RegisterFile registers;
  u32 localBytes = 0;
  bool hasBarrier = false;
};
