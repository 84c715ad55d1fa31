//go:build cgo && linux && (amd64 || arm64)

package backend

// ProgramsInMemory returns how many different programs this process has.
func ProgramsInMemory() int {
	kept.mu.Lock()
	defer kept.mu.Unlock()
	return len(kept.shared)
}
