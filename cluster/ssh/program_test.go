package ssh

import (
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestEachHostGetsTheProgramForItsPlatform(t *testing.T) {
	all := programs{{file: "arm", platform: "linux/arm64"}, {file: "x86", platform: "linux/amd64"}, {file: "mac", platform: "darwin/arm64"}}
	for uname, want := range map[string]string{"Linux x86_64": "x86", "Welcome!\nLinux aarch64": "arm", "Darwin arm64": "mac"} {
		if p, err := all.choose(Host{}, uname); err != nil || p.file != want {
			t.Errorf("%q gets %q, %v; want %s", uname, p.file, err, want)
		}
	}

	const want = "host g1 is linux/arm64, and there is no program for it, only for darwin/arm64"
	if _, err := all[2:].choose(Host{Name: "g1"}, "Linux aarch64"); err == nil || err.Error() != want {
		t.Errorf("error %v, want %s", err, want)
	}
}

func TestAProgramTellsItsPlatform(t *testing.T) {
	all, err := readPrograms(os.Args[0], []string{os.Args[0]})
	if err != nil || len(all) != 2 || all[0].platform != runtime.GOOS+"/"+runtime.GOARCH {
		t.Errorf("programs %+v, error %v", all, err)
	}
	if _, err := readPrograms(os.Args[0], []string{"program.go"}); err == nil || !strings.Contains(err.Error(), "program.go") {
		t.Errorf("error %v, want one that names the file", err)
	}
}

// greetingHost is a Runner whose login script prints a line. The host has a program with the given hash.
type greetingHost struct{ sha256 string }

func (g greetingHost) Command(_ Host, script string) []string {
	if strings.HasPrefix(script, "uname") {
		return []string{"echo", "Welcome!\nLinux x86_64"}
	}
	return []string{"echo", "Welcome!\n" + g.sha256}
}

func TestAnInstalledProgramIsFoundDespiteALoginScript(t *testing.T) {
	p := program{platform: "linux/amd64", sha256: strings.Repeat("a", 64)}
	c := Config{Runner: greetingHost{p.sha256}, Note: func(text string) { t.Errorf("unexpected note: %s", text) }}

	if path, err := c.installProgram(t.Context(), Host{}, programs{p}); err != nil || path != p.remotePath() {
		t.Errorf("got %q, %v; want %q", path, err, p.remotePath())
	}
}

func TestAFailedConnectionDiffersFromAFailedScript(t *testing.T) {
	for status, want := range map[string]bool{"255": true, "1": false} {
		runner := SSH{Program: []string{"sh", "-c", "echo the reason >&2; exit " + status}}

		_, err := runScript(t.Context(), runner, Host{Name: "a"}, "true", nil)
		if err == nil || errors.Is(err, ErrConnection) != want || !strings.HasSuffix(err.Error(), "the reason") {
			t.Errorf("status %s: got %v", status, err)
		}
	}
}
