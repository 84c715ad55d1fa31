//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"bytes"
	"debug/elf"
	"slices"
)

// MachineDependent lists what this process's programs for the CPU use although its bits may depend on the
// machine: "dot" for each product by XLA itself, and the names of the C library's functions. For
// Carillon's models it is empty.
func MachineDependent() []string {
	kept.mu.Lock()
	defer kept.mu.Unlock()
	return slices.Clone(kept.foreign)
}

// dotOpcode is the field opcode of a product in XLA's HloInstructionProto: its tag, length and value.
const dotOpcode = "\x12\x03dot"

// audit notes what is machine dependent in a serialized program, which holds its operations and its object files.
func (k *keeper) audit(c *client, program []byte) {
	if !c.onCPU {
		return
	}
	found := slices.Repeat([]string{"dot"}, bytes.Count(program, []byte(dotOpcode)))
	for i := bytes.Index(program, []byte(elf.ELFMAG)); i >= 0; i = bytes.Index(program, []byte(elf.ELFMAG)) {
		found = append(found, libraryCalls(program[i:])...)
		program = program[i+1:]
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.foreign = append(k.foreign, found...)
}

// copyingFunctions compute nothing.
var copyingFunctions = []string{"memcpy", "memmove", "memset"}

// libraryCalls returns the functions that an object file calls and does not have. It returns nil for other bytes.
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
