package run

import (
	"runtime/debug"
	"slices"
)

// Program returns the version of Carillon in this program, which names the commit that it was built from. It is
// "(devel)" if Go has not recorded one.
func Program() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		modules := append([]*debug.Module{&info.Main}, info.Deps...)
		if i := slices.IndexFunc(modules, func(m *debug.Module) bool { return m.Path == "carillon" && m.Version != "" }); i >= 0 {
			return modules[i].Version
		}
	}
	return "(devel)"
}
