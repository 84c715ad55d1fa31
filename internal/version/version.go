// Package version names the version of Carillon in this program.
package version

import (
	"runtime/debug"
	"strings"
	"sync"
)

// release is the newest version in CHANGELOG.md. deploy/release/build.sh reads this line.
const release = "0.1.0"

// Program returns the version. It is "0.1.0" only for a build of that tag. Other builds add their commit, as in
// "0.1.0+525a634d01ab", or "+dev" if Go has not recorded one.
func Program() string { return program() }

var program = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return fromModule("")
	}

	for _, dependency := range info.Deps {
		if dependency.Path == "carillon" {
			return fromModule(dependency.Version)
		}
	}
	return fromModule(info.Main.Version)
})

// fromModule converts the module version that Go has recorded to the form that Program returns. For example, the
// pseudo-version "v0.0.0-20260101120000-525a634d01ab" becomes "0.1.0+525a634d01ab".
func fromModule(recorded string) string {
	if strings.TrimSuffix(recorded, "+dirty") == "v"+release {
		return strings.TrimPrefix(recorded, "v")
	}

	_, commit, found := strings.CutLast(recorded, "-")
	if !found {
		return release + "+dev"
	}
	return release + "+" + strings.ReplaceAll(commit, "+", ".")
}
