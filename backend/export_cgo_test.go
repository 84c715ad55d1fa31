//go:build cgo && linux && (amd64 || arm64)

package backend

// ProgramsInMemory returns how many different programs this process has.
func ProgramsInMemory() int {
	processRegistry.mu.Lock()
	defer processRegistry.mu.Unlock()
	return len(processRegistry.shared)
}
