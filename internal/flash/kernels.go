package flash

// These are the head dimensions that get flash attention: multiples of 8 up to UsualWidth on every GPU on which cuDNN runs, and WideWidth
// on a Hopper or Blackwell for data centers. The device test says nothing about the kernels for those in between.
const (
	UsualWidth = 128
	WideWidth  = 256
)

// Kernels is a set of cuDNN's kernels for attention. A GPU may have only some of them, and each must pass a test of its own.
type Kernels int

// These are the kernels, and the sets that a GPU can have.
const (
	Plain Kernels = 1 << iota
	Windowed
	Wide
	WideWindowed

	Usual = Plain | Windowed
	All   = Usual | Wide | WideWindowed
)

// KernelFor returns the kernel for a head dimension and a sliding window, which may be 0. It returns 0 if there is none.
func KernelFor(width, window int) Kernels {
	switch {
	case width == WideWidth && window > 0:
		return WideWindowed
	case width == WideWidth:
		return Wide
	case width%8 != 0 || width > UsualWidth:
		return 0
	case window > 0:
		return Windowed
	}
	return Plain
}

// Has reports whether k includes all of the others.
func (k Kernels) Has(others Kernels) bool { return k&others == others }

// List returns the single kernels of the set.
func (k Kernels) List() (all []Kernels) {
	for kernel := Plain; kernel <= k; kernel <<= 1 {
		if k.Has(kernel) {
			all = append(all, kernel)
		}
	}
	return all
}
