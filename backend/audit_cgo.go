//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"bytes"
	"debug/elf"
	"slices"
)

// MachineDependent lists the operations in this process's CPU programs whose bits may depend on the machine:
// "dot" for each matmul that XLA computes itself, and the name of each C library function that is called.
// The list is empty for Carillon's models.
func MachineDependent() []string {
	processRegistry.mu.Lock()
	defer processRegistry.mu.Unlock()
	return slices.Clone(processRegistry.machineDependent)
}

// dotOpcode is the encoded opcode field (tag, length and value) of a matmul in XLA's HloInstructionProto.
const dotOpcode = "\x12\x03dot"

// audit searches a compiled, serialized CPU program for the operations that MachineDependent reports, and records
// them. The program contains HLO, which shows the matmuls, and ELF object files, which show the library calls.
func (reg *registry) audit(c *client, program []byte) {
	if !c.onCPU {
		return
	}

	found := slices.Repeat([]string{"dot"}, bytes.Count(program, []byte(dotOpcode)))
	rest := program
	for {
		start := bytes.Index(rest, []byte(elf.ELFMAG))
		if start < 0 {
			break
		}

		found = append(found, libraryCalls(rest[start:])...)
		rest = rest[start+1:]
	}

	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.machineDependent = append(reg.machineDependent, found...)
}

// copyingFunctions are the C library functions that do no arithmetic, and so cannot change any bits.
var copyingFunctions = []string{"memcpy", "memmove", "memset"}

// libraryCalls returns the external functions that an ELF object file calls, or nil if object is not such a file.
func libraryCalls(object []byte) (names []string) {
	f, err := elf.NewFile(bytes.NewReader(object))
	if err != nil {
		return nil
	}

	symbols, _ := f.Symbols()
	for _, s := range symbols {
		if s.Section == elf.SHN_UNDEF && s.Name != "" && !slices.Contains(copyingFunctions, s.Name) {
			names = append(names, s.Name)
		}
	}
	return names
}
