// This file runs a grid. Blocks run one after another. In a block each warp runs until it has ended or reached a barrier,
// and then the next warp runs. So results are deterministic, and races between threads stay hidden.
#include <algorithm>
#include <array>
#include <cstring>

#include "program.h"
#include "ptx.h"

namespace ptx {
namespace {

constexpr u32 kNowhere = ~0u;

using PerLane = std::array<u32, kWarpSize>;

u32 along(Dim dim, int axis) {
  return axis == 0 ? dim.x : axis == 1 ? dim.y : dim.z;
}

// A ScheduledWarp is a warp, and how far each of its lanes has come.
class ScheduledWarp {
 public:
  // The warp is number `index` in blocks of the given size.
  ScheduledWarp(const Program &program, const Warp &warp, u32 index, Dim blockSize) : program_(program), warp_(warp), index_(index) {
    for (u32 lane = 0; lane < kWarpSize; lane++) {
      u32 thread = index * kWarpSize + lane;
      tid_[0][lane] = thread % blockSize.x;
      tid_[1][lane] = thread / blockSize.x % blockSize.y;
      tid_[2][lane] = thread / blockSize.x / blockSize.y;
      if (tid_[2][lane] < blockSize.z) {
        existing_ |= 1u << lane;
      }
    }
  }

  void loadConstants() {
    for (const Constant &constant : program_.registers.constants) {
      if (constant.cells.isWide) {
        std::fill_n(warp_.cells<u64>(constant.cells), kWarpSize, constant.value);
      } else {
        std::fill_n(warp_.cells<u32>(constant.cells), kWarpSize, u32(constant.value));
      }
    }
  }

  // start puts the warp at the first instruction of the block at blockIndex.
  void start(Dim gridSize, Dim blockSize, Dim blockIndex) {
    alive_ = existing_;
    next_.fill(0);

    for (const SpecialRegister &special : program_.registers.specials) {
      u32 *cells = warp_.cells<u32>(special.cells);
      switch (special.kind) {
        case SpecialRegister::Tid:
          std::memcpy(cells, &tid_[special.axis], sizeof(PerLane));
          break;
        case SpecialRegister::Ntid:
          std::fill_n(cells, kWarpSize, along(blockSize, special.axis));
          break;
        case SpecialRegister::Ctaid:
          std::fill_n(cells, kWarpSize, along(blockIndex, special.axis));
          break;
        case SpecialRegister::Nctaid:
          std::fill_n(cells, kWarpSize, along(gridSize, special.axis));
          break;
        case SpecialRegister::WarpId:
          std::fill_n(cells, kWarpSize, index_);
          break;
        case SpecialRegister::LaneId:
          for (u32 lane = 0; lane < kWarpSize; lane++) {
            cells[lane] = lane;
          }
          break;
      }
    }
  }

  // advance runs the warp until each lane has ended or waits at a barrier, and reports whether any lane waits.
  //
  // Lanes that have diverged run in groups. The group at the earliest instruction runs first, so it catches up with the
  // others and joins them where their paths meet.
  bool advance() {
    atBarrier_ = 0;
    atCollective_ = 0;

    while (LaneMask ready = alive_ & ~atBarrier_ & ~atCollective_) {
      u32 start = earliest(ready);
      LaneMask group = lanesAt(start) & alive_ & ~atBarrier_;
      atCollective_ &= ~group;
      runGroup(group, start, earliest(ready & ~group));
    }

    if (atCollective_ != 0) {
      throw Fault{LAUNCH_FAILED, "threads of a warp wait for others that never come"};
    }
    return alive_ != 0;
  }

 private:
  // runGroup runs lanes that are together at the instruction `at`, until they must wait, or have reached the instruction
  // `limit`, where other lanes are.
  void runGroup(LaneMask group, u32 at, u32 limit) {
    const Instruction *instructions = program_.instructions.data();
    try {
      while (group != 0 && at < limit) {
        const Instruction &instruction = instructions[at];
        LaneMask active = instruction.isGuarded ? group & passingGuard(instruction) : group;
        warp_.active = active;
        if (active == 0) {
          at++;
          continue;
        }

        switch (instruction.kind) {
          [[likely]] case Instruction::Plain:
            instruction.operation(warp_);
            break;

          case Instruction::Collective:
            if ((instruction.members & alive_ & ~group) != 0) {
              atCollective_ |= group;
              park(group, at);
              return;
            }
            instruction.operation(warp_);
            break;

          case Instruction::Branch:
            if (active == group) {
              at = instruction.target;
              continue;
            }
            park(active, instruction.target);
            group &= ~active;
            limit = std::min(limit, instruction.target);
            break;

          case Instruction::Barrier:
            park(active, at + 1);
            atBarrier_ |= active;
            group &= ~active;
            break;

          case Instruction::Exit:
            alive_ &= ~active;
            group &= ~active;
            atCollective_ = 0;  // Nobody waits for lanes that have ended, so the waiting lanes must look again.
            break;
        }
        at++;
      }
    } catch (Fault &fault) {
      fault.why += " in " + program_.source[at];
      throw;
    }
    park(group, at);
  }

  LaneMask passingGuard(const Instruction &instruction) const {
    const u32 *predicates = warp_.cells<u32>(instruction.guard);
    LaneMask isTrue = 0;
    for (u32 lane = 0; lane < kWarpSize; lane++) {
      isTrue |= predicates[lane] << lane;
    }
    return instruction.isGuardNegated ? ~isTrue : isTrue;
  }

  // earliest returns the first instruction at which one of the lanes is, or kNowhere if there are no lanes.
  u32 earliest(LaneMask lanes) const {
    u32 first = kNowhere;
    for (u32 lane = 0; lane < kWarpSize; lane++) {
      u32 at = next_[lane] | ~onesIfIn(lanes, lane);  // It is kNowhere for the other lanes.
      first = at < first ? at : first;
    }
    return first;
  }

  LaneMask lanesAt(u32 at) const {
    LaneMask lanes = 0;
    for (u32 lane = 0; lane < kWarpSize; lane++) {
      lanes |= u32(next_[lane] == at) << lane;
    }
    return lanes;
  }

  // park notes where the lanes will continue.
  void park(LaneMask lanes, u32 at) {
    for (u32 lane = 0; lane < kWarpSize; lane++) {
      u32 parked = onesIfIn(lanes, lane);
      next_[lane] = (at & parked) | (next_[lane] & ~parked);
    }
  }

  const Program &program_;
  Warp warp_;
  u32 index_;
  PerLane tid_[3];
  PerLane next_;           // It has each lane's next instruction, but is stale for the group that is running.
  LaneMask existing_ = 0;  // The last warp of a block may be incomplete.
  LaneMask alive_ = 0;
  LaneMask atBarrier_ = 0;
  LaneMask atCollective_ = 0;
};

// A Buffer is zeroed memory that is aligned for the host's vector instructions.
class Buffer {
 public:
  explicit Buffer(size_t bytes) : lines_(bytes / sizeof(Line) + 1) {}

  u8 *data() {
    return reinterpret_cast<u8 *>(lines_.data());
  }

 private:
  struct alignas(64) Line {
    u8 bytes[64];
  };

  std::vector<Line> lines_;
};

void runBlock(std::vector<ScheduledWarp> &warps, Dim gridSize, Dim blockSize, Dim blockIndex) {
  // A warp starts only after the one before it has run, because the two may share their registers.
  bool isAtBarrier = false;
  for (ScheduledWarp &warp : warps) {
    warp.start(gridSize, blockSize, blockIndex);
    isAtBarrier |= warp.advance();
  }

  while (isAtBarrier) {
    isAtBarrier = false;
    for (ScheduledWarp &warp : warps) {
      isAtBarrier |= warp.advance();
    }
  }
}

}  // namespace
}  // namespace ptx

void execute(const Kernel &kernel, Dim grid, Dim block, u32 dynamicShared, const u8 *parameters) {
  using namespace ptx;

  const Program &program = *kernel.program;
  u32 threads = block.x * block.y * block.z;

  // An instruction of one thread takes about as long as 16 operations of a matrix product.
  if (skipsWork(16.0 * program.instructions.size() * threads * grid.x * grid.y * grid.z)) {
    return;
  }

  // Without a barrier each warp ends before the next starts. Then all use the same registers and local memory, which
  // stay in the host's cache.
  u32 warpCount = (threads + kWarpSize - 1) / kWarpSize;
  size_t slots = program.hasBarrier ? warpCount : 1;
  u32 sharedBytes = kernel.staticShared + dynamicShared;
  Buffer registers(slots * program.registers.bytes);
  Buffer local(slots * kWarpSize * program.localBytes);
  Buffer shared(sharedBytes);

  std::vector<ScheduledWarp> warps;
  warps.reserve(warpCount);
  for (u32 index = 0; index < warpCount; index++) {
    size_t slot = index % slots;
    Warp warp{
        .registers = registers.data() + slot * program.registers.bytes,
        .device = kernel.module->device,
        .parameters = parameters,
        .parameterBytes = kernel.parameterBytes,
        .shared = shared.data(),
        .sharedBytes = sharedBytes,
        .local = local.data() + slot * kWarpSize * program.localBytes,
        .localBytes = program.localBytes,
    };
    warps.emplace_back(program, warp, index, block);
    if (index < slots) {
      warps.back().loadConstants();
    }
  }

  for (u32 z = 0; z < grid.z; z++) {
    for (u32 y = 0; y < grid.y; y++) {
      for (u32 x = 0; x < grid.x; x++) {
        // A kernel that reads shared memory which it has not written gets NaN.
        std::memset(shared.data(), 0xff, sharedBytes);
        runBlock(warps, grid, block, {.x = x, .y = y, .z = z});
      }
    }
  }
}
