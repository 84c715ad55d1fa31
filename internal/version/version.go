// Package version names the version of Carillon in this program, as Go has recorded it at the build.
package version

import (
	"runtime/debug"
	"slices"
	"sync"
)

// Program returns the version, which names the commit that the program was built from. It is "(devel)" if Go has not
// recorded one.
func Program() string { return program() }

var program = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		modules := append([]*debug.Module{&info.Main}, info.Deps...)
		if i := slices.IndexFunc(modules, func(m *debug.Module) bool { return m.Path == "carillon" && m.Version != "" }); i >= 0 {
			return modules[i].Version
		}
	}
	return "(devel)"
})
