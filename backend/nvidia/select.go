package nvidia

import (
	"errors"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
)

// GPU is a GPU, or a MIG instance, as the driver describes it to this process.
type GPU struct {
	Number      int // index among the GPUs that this process sees
	Name        string
	Capability  float64 // the compute capability, such as 8.9
	Total, Free int64   // memory in bytes; Free excludes what this process's CUDA context takes
	Exclusive   bool    // whether the compute mode allows only one process at a time
	Watchdog    bool    // whether the GPU drives a display, so that the driver ends kernels that take seconds
	Err         error   // why this process cannot use the GPU, or nil
}

// Machine describes the driver and the GPUs of this machine.
type Machine struct {
	CUDAVersion int // the latest version that the driver supports, such as 13000 for 13.0
	GPUs        []GPU
}

// These constants estimate the GPU memory that is not available for tensors, in bytes.
const (
	contextBytes = 500_000_000   // a CUDA context, on the largest GPUs
	libraryBytes = 1_000_000_000 // the code and the handles of cuBLAS and cuDNN, and compiled programs
	minFree      = 400_000_000   // the least free memory with which cuBLAS and cuDNN reliably start

	// ProcessBytes is what each process needs on a GPU besides its tensors.
	ProcessBytes = contextBytes + libraryBytes
)

// Usable returns how many bytes of the free memory may hold tensors. It leaves libraryBytes for NVIDIA's libraries,
// but never more than a third of the free memory.
func (g GPU) Usable() int64 { return max(g.Free-libraryBytes, g.Free*2/3) }

// NominalMemory returns the memory that the GPU is sold with, such as 24e9 bytes. Total is up to 8 % less than that many GiB, and
// varies with the driver and with ECC, so it must not decide anything that changes bits.
func (g GPU) NominalMemory() int64 {
	const gib = 1 << 30

	var step int64 // The sizes of GPUs are multiples of this many GiB.
	switch {
	case g.Total > 40*gib:
		step = 8
	case g.Total > 12*gib:
		step = 4
	default:
		step = 1
	}
	return (g.Total + step*gib - 1) / (step * gib) * step * 1e9
}

// memory describes the GPU's free and occupied memory, for messages.
func (g GPU) memory() string {
	return fmt.Sprintf("%s of its %s are free; other programs and CUDA's context hold %s",
		humanize.Bytes(uint64(g.Free)), humanize.Bytes(uint64(g.Total)), humanize.Bytes(uint64(g.Total-g.Free)))
}

// Selection holds the GPUs that a process uses. They are all of the same GPU model, such as L4. A compiled program
// runs only on the GPU model that it was compiled for, and different GPU models do not give bit-identical results.
type Selection struct {
	GPUs   []GPU
	Unused []string // a message for each GPU that was not selected, which says why
}

// Fullest returns the selected GPU with the least free memory. That GPU limits all others, because XLA takes the
// same amount of memory on each.
func (s Selection) Fullest() GPU {
	fullest := s.GPUs[0]
	for _, g := range s.GPUs {
		if g.Free < fullest.Free {
			fullest = g
		}
	}
	return fullest
}

// Notes returns what the user should know about the selected GPUs.
func (s Selection) Notes() []string {
	fullest := s.Fullest()
	notes := []string{fmt.Sprintf("device %d: %s", fullest.Number, fullest.memory())}

	for _, g := range s.GPUs {
		if g.Watchdog {
			notes = append(notes, fmt.Sprintf("device %d drives a display, whose watchdog ends kernels that take seconds", g.Number))
		}
	}
	return notes
}

// Criteria say which GPUs may be selected.
type Criteria struct {
	CUDA13 bool // the driver and the GPUs must support CUDA 13

	// By default, a GPU with less than half the free memory of the emptiest GPU is skipped, because somebody else
	// is probably using it. If Occupied is set, such a GPU is selected too.
	Occupied bool
}

// Select chooses the GPU model whose working GPUs have the most memory in total, and returns those GPUs. It
// compares total memory, because free memory varies over time, and a resumed job must get the GPU model that it
// began on. If no GPU is usable, the error says what is wrong with each.
func (m Machine) Select(c Criteria) (Selection, error) {
	if c.CUDA13 && m.CUDAVersion < 13000 {
		return Selection{}, oldDriverError(fmt.Sprintf("supports CUDA %d.%d", m.CUDAVersion/1000, m.CUDAVersion%1000/10))
	}

	memoryOfModel := map[string]int64{}
	for _, g := range m.GPUs {
		if g.problem(c.CUDA13) == nil {
			memoryOfModel[g.Name] += g.Total
		}
	}

	// Find the emptiest GPU of the best model.
	var best GPU
	for _, g := range m.GPUs {
		isBetterModel := memoryOfModel[g.Name] > memoryOfModel[best.Name]
		isEmptier := g.Name == best.Name && g.Free > best.Free
		if g.problem(c.CUDA13) == nil && (isBetterModel || isEmptier) {
			best = g
		}
	}

	var s Selection
	for _, g := range m.GPUs {
		if err := c.checkGPU(g, best); err != nil {
			s.Unused = append(s.Unused, fmt.Sprintf("device %d is not used: %v", g.Number, err))
			continue
		}
		s.GPUs = append(s.GPUs, g)
	}

	if len(s.GPUs) == 0 {
		return s, errors.New(strings.Join(s.Unused, "; "))
	}
	return s, nil
}

// checkGPU returns an error if g cannot train together with best, the emptiest GPU of the chosen GPU model.
func (c Criteria) checkGPU(g, best GPU) error {
	if err := g.problem(c.CUDA13); err != nil {
		return err
	}
	if g.Name != best.Name {
		return fmt.Errorf("its model is %s, and all GPUs of a node must be of one model; CUDA_VISIBLE_DEVICES selects others", g.Name)
	}
	if g.Free < best.Free/2 && !c.Occupied {
		return errors.New("only " + g.memory())
	}
	return nil
}

// problem returns why the GPU cannot be used, regardless of the other GPUs, or nil.
func (g GPU) problem(cuda13 bool) error {
	if cuda13 {
		if err := checkCapability(g.Name, g.Capability); err != nil {
			return err
		}
	}
	if g.Err != nil {
		return g.Err
	}
	if g.Free < minFree {
		return fmt.Errorf("only %s; %s", g.memory(), freeMemory)
	}
	return nil
}
