package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/version"
	"carillon/job/recipe"
	steps "carillon/train" // train is a verb here
)

// versionText returns lines with the version, the source revision and the versions of the formats.
func versionText() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}

	xla := "without XLA"
	if backend.HasXLA() {
		xla = "with XLA"
	}

	return fmt.Sprintf("carillon %s\nrevision %s\n%s %s/%s, %s\n"+
		"formats: checkpoint %d, messages %d, training protocol %d, ledger %d, jobs %d\n",
		version.Program(), revision(info), cmp.Or(info.GoVersion, "go (unknown)"), runtime.GOOS, runtime.GOARCH, xla,
		checkpoint.Version, wire.Version, steps.Protocol, ledger.Version, recipe.IdentityFormat)
}

// revision returns the commit that the program was built from.
func revision(info *debug.BuildInfo) string {
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}

	rev := cmp.Or(settings["vcs.revision"], "(unknown)")
	if settings["vcs.modified"] == "true" {
		rev += ", modified"
	}
	return rev
}
