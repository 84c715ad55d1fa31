// This file turns the body of a kernel into a Program. It handles declarations, labels and control flow itself, and passes
// every other instruction to the decoder of its family.
#include <stdexcept>

#include "instructions.h"
#include "program.h"
#include "ptx.h"
#include "scope.h"

namespace ptx {
namespace {

Operation decodeArithmetic(Statement &statement) {
  std::optional<Type> type = statement.nextType();
  return type && type->isFloat() ? decodeFloat(statement) : decodeInteger(statement);
}

// decodeOrdering handles the instructions that order accesses to memory, or kernels. They have nothing to do, because each
// access and each kernel has ended before the next begins.
Operation decodeOrdering(Statement &statement) {
  statement.allow({"sc", "acq_rel", "cta", "gl", "gpu", "sys"});
  return [](Warp &) {};
}

Operation decodeTrap(Statement &) {
  return [](Warp &) { throw Fault{LAUNCH_FAILED, "a trap"}; };
}

struct Family {
  std::string_view opcodes;
  Operation (*decode)(Statement &);
};

constexpr Family kFamilies[] = {
    {"add sub mul mad div min max neg abs", decodeArithmetic},
    {"rem", decodeInteger},
    {"fma copysign rcp sqrt rsqrt ex2 lg2 sin cos tanh", decodeFloat},
    {"and or xor not lop3", decodeLogic},
    {"shl shr shf", decodeShift},
    {"popc clz brev bfind bfe bfi", decodeBitField},
    {"prmt", decodePrmt},
    {"setp", decodeSetp},
    {"selp", decodeSelp},
    {"cvt", decodeCvt},
    {"mov", decodeMov},
    {"shfl", decodeShfl},
    {"ld", decodeLd},
    {"st", decodeSt},
    {"cvta", decodeCvta},
    {"ldmatrix stmatrix", decodeMatrixTransfer},
    {"atom red", decodeAtomic},
    {"redux vote", decodeRedux},
    {"fence membar", decodeOrdering},
    {"trap", decodeTrap},
};

Operation decodeOperation(Statement &statement) {
  static const auto familyByOpcode = [] {
    std::map<std::string_view, const Family *> all;
    for (const Family &family : kFamilies) {
      for (std::string_view opcode : split(family.opcodes, " ")) {
        all[opcode] = &family;
      }
    }
    return all;
  }();

  auto entry = familyByOpcode.find(statement.opcode());
  if (entry == familyByOpcode.end()) {
    statement.refuse();
  }
  return entry->second->decode(statement);
}

// takeMembers returns the lanes that a collective instruction waits for, which its last operand names. If that is a register,
// the instruction waits for nobody, and relies on the order in which execute.cc runs lanes that have diverged.
LaneMask takeMembers(Statement &statement) {
  std::string_view mask = statement.text(statement.operandCount() - 1);
  return isNumber(mask) ? parseNumber(mask) : 0;
}

// splitStatements returns the labels with their colons, and the declarations and instructions without their semicolons.
// It drops the braces of nested blocks, and the line numbers for debuggers.
std::vector<std::string_view> splitStatements(std::string_view body) {
  std::vector<std::string_view> statements;
  while (true) {
    size_t start = body.find_first_not_of(" \t\r\n{};");
    if (start == body.npos) {
      return statements;
    }
    body.remove_prefix(start);

    std::string_view word = body.substr(0, body.find_first_of(" \t\r\n;"));
    size_t end = body.find(';');
    if (word == ".loc") {
      end = body.find('\n');
    } else if (word.ends_with(':')) {
      end = word.size();
    }

    std::string_view statement = body.substr(0, end);
    body.remove_prefix(statement.size());
    if (word != ".loc") {
      statements.push_back(trim(statement));
    }
  }
}

// A Decoder decodes one kernel.
class Decoder {
 public:
  Decoder(Kernel &kernel, Program &program) : kernel_(kernel), program_(program), scope_(program.registers) {}

  void run() {
    std::vector<std::string_view> statements = splitStatements(kernel_.body);
    statements.push_back("ret");

    for (const auto &[name, global] : kernel_.module->globals) {
      scope_.declareVariable(name, global.address);
    }
    for (const Kernel::Parameter &parameter : kernel_.parameters) {
      scope_.declareVariable(parameter.name, parameter.offset);
    }
    layOutSharedMemory(statements);

    for (std::string_view statement : statements) {
      try {
        add(statement);
      } catch (const std::exception &error) {
        throw std::runtime_error(error.what() + (" in: " + std::string(statement)));
      }
    }

    for (auto [index, label] : branches_) {
      if (!labels_.contains(label)) {
        refuse("label", label);
      }
      program_.instructions[index].target = labels_[label];
    }

    // Every lane's local memory starts at a multiple of 16.
    program_.localBytes = (program_.localBytes + 15) / 16 * 16;
  }

 private:
  // layOutSharedMemory places the kernel's own variables, then those of the module that it mentions, and dynamic memory last.
  void layOutSharedMemory(const std::vector<std::string_view> &statements) {
    kernel_.staticShared = 0;
    for (std::string_view statement : statements) {
      if (statement.starts_with(".shared")) {
        declare(parseVariable(statement), kernel_.staticShared);
      }
    }

    for (bool isDynamic : {false, true}) {
      for (const std::string &declaration : kernel_.module->shared) {
        Variable variable = parseVariable(declaration);
        if (variable.isUnsized == isDynamic && kernel_.body.find(variable.name) != std::string::npos) {
          declare(variable, kernel_.staticShared);
        }
      }
    }
  }

  void declare(const Variable &variable, u32 &memoryBytes) {
    scope_.declareVariable(variable.name, place(variable, memoryBytes));
  }

  void add(std::string_view statement) {
    if (statement.ends_with(':')) {
      bool isNew = labels_.emplace(statement.substr(0, statement.size() - 1), program_.instructions.size()).second;
      if (!isNew) {
        refuse("scope of the repeated label", statement);
      }
    } else if (statement.starts_with(".reg")) {
      scope_.declareRegisters(statement);
    } else if (statement.starts_with(".local")) {
      declare(parseVariable(statement), program_.localBytes);
    } else if (statement.starts_with(".shared") || statement.starts_with(".pragma")) {
      // Shared memory is laid out already, and a pragma is a hint for the optimizer.
    } else if (statement.starts_with('.')) {
      refuse("directive", split(statement, kBlanks)[0]);
    } else {
      program_.instructions.push_back(decodeInstruction(statement));
      program_.source.emplace_back(statement);
    }
  }

  Instruction decodeInstruction(std::string_view text) {
    Instruction instruction;
    if (text.starts_with('@')) {
      std::string_view guard = text.substr(0, text.find_first_of(kBlanks));
      instruction.isGuarded = true;
      instruction.isGuardNegated = guard.starts_with("@!");
      instruction.guard = scope_.resolve(guard.substr(instruction.isGuardNegated ? 2 : 1), false);
      text = trim(text.substr(guard.size()));
    }

    Statement statement(text, scope_);
    if (statement.is("bra")) {
      statement.allow({"uni"});
      instruction.kind = Instruction::Branch;
      branches_.emplace_back(program_.instructions.size(), statement.text(0));
    } else if (statement.is("ret") || statement.is("exit")) {
      instruction.kind = Instruction::Exit;
    } else if (statement.is("bar") && statement.take("warp") && statement.take("sync")) {
      instruction.kind = Instruction::Collective;
      instruction.members = takeMembers(statement);
      instruction.operation = [](Warp &) {};
    } else if ((statement.is("bar") || statement.is("barrier")) && statement.take("sync")) {
      // Without a count of threads a barrier is for the whole block, so its number makes no difference.
      statement.allow({"cta", "aligned"});
      statement.text(0);
      instruction.kind = Instruction::Barrier;
      program_.hasBarrier = true;
    } else if ((statement.is("shfl") || statement.is("redux") || statement.is("vote")) && statement.take("sync")) {
      instruction.kind = Instruction::Collective;
      instruction.members = takeMembers(statement);
      instruction.operation = decodeOperation(statement);
    } else if ((statement.is("ldmatrix") || statement.is("stmatrix")) && statement.take("sync")) {
      instruction.kind = Instruction::Collective;
      instruction.members = kAllLanes;
      instruction.operation = decodeOperation(statement);
    } else {
      instruction.operation = decodeOperation(statement);
    }

    statement.finish();
    return instruction;
  }

  Kernel &kernel_;
  Program &program_;
  Scope scope_;
  std::map<std::string_view, u32> labels_;                  // It has the index of the instruction after each label.
  std::vector<std::pair<u32, std::string_view>> branches_;  // It has the index and the label of each branch.
};

}  // namespace
}  // namespace ptx

void decode(Kernel &kernel) {
  auto program = std::make_shared<Program>();
  try {
    ptx::Decoder(kernel, *program).run();
    kernel.program = program;
  } catch (const std::exception &error) {
    kernel.unsupported = error.what();
  }
}
