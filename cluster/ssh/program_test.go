package ssh

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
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
type greetingHost struct {
	SSH
	sha256 string
}

func (g greetingHost) Command(_ Host, script string) []string {
	if strings.Contains(script, "uname") {
		return []string{"echo", "Welcome!\nLinux x86_64"}
	}
	return []string{"echo", "Welcome!\n" + g.sha256}
}

func TestAnInstalledProgramIsFoundDespiteALoginScript(t *testing.T) {
	p := program{platform: "linux/amd64", sha256: strings.Repeat("a", 64)}
	c := Config{Runner: greetingHost{sha256: p.sha256}, Note: func(text string) { t.Errorf("unexpected note: %s", text) }}

	if path, err := c.installProgram(t.Context(), Host{}, programs{p}, nil); err != nil || path != p.remotePath() {
		t.Errorf("got %q, %v; want %q", path, err, p.remotePath())
	}
}

// brokenLink is a Runner on this machine whose connection ends after a number of bytes.
type brokenLink struct {
	SSH
	bytes int
}

func (l brokenLink) Command(_ Host, script string) []string {
	return []string{"sh", "-c", fmt.Sprintf(`head -c %d | sh -c "$0"`, l.bytes), script}
}

func TestACopyIsWholeOrAbsent(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	bin := filepath.Join(home, ".cache", "carillon", "bin")

	const size = 3_000_000
	p := program{file: filepath.Join(home, "program"), platform: runtime.GOOS + "/" + runtime.GOARCH, sha256: strings.Repeat("a", 64)}
	script := "#!/bin/sh\nexit\n"
	if err := os.WriteFile(p.file, []byte(script+strings.Repeat("#", size-len(script))), 0o644); err != nil {
		t.Fatal(err)
	}

	var reports []string
	install := func(link brokenLink) error {
		reports = nil
		progress := &copyProgress{report: func(_ string, done, total int) { reports = append(reports, fmt.Sprint(done, "/", total)) }}
		_, err := Config{Runner: link, Note: func(string) {}}.installProgram(t.Context(), Host{Name: "a"}, programs{p}, progress)
		return err
	}

	err := install(brokenLink{bytes: size / 2})
	if left := testtool.NamesIn(t, bin); err == nil || !strings.Contains(err.Error(), "incomplete") || left != nil {
		t.Errorf("half a copy gives the error %v, and leaves %q", err, left)
	}

	// A crash of the host has left a partial file.
	stale := filepath.Join(bin, "carillon-old.7.partial")
	if err := errors.Join(os.WriteFile(stale, nil, 0o644), os.Chtimes(stale, time.Time{}, time.Now().Add(-2*time.Hour))); err != nil {
		t.Fatal(err)
	}

	err = install(brokenLink{bytes: size})
	if left := testtool.NamesIn(t, bin); err != nil || !slices.Equal(left, []string{filepath.Base(p.remotePath())}) {
		t.Errorf("a whole copy gives the error %v, and leaves %q", err, left)
	}
	if want := []string{"0/3", "1/3", "2/3", "3/3"}; !slices.Equal(reports, want) {
		t.Errorf("the progress is %q; want %q", reports, want)
	}
}

func TestAHostGivesUpACopyThatHasStalled(t *testing.T) {
	dir := t.TempDir()
	cmd := testtool.Command(t, "sh", "-c", `program="$0/carillon-x"; size=9; patience=1; `+oneLine(installScript), dir)

	// The input stays open, as when the sender has vanished.
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}

	out, err := cmd.CombinedOutput()
	if left := testtool.NamesIn(t, dir); err == nil || !strings.Contains(string(out), "incomplete") || left != nil {
		t.Errorf("the script has ended with %v and %q, and leaves %q", err, out, left)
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

func TestAHostKeyThatSSHRefusesIsExplained(t *testing.T) {
	for stderr, want := range map[string]string{
		"@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nHost key verification failed.": "ssh-keygen -R",
		"Host key verification failed.": "accept-new",
	} {
		runner := SSH{Program: []string{"sh", "-c", "echo '" + stderr + "' >&2; exit 255"}}

		_, err := runScript(t.Context(), runner, Host{Name: "a"}, "true", nil)
		if !errors.Is(err, ErrHostKey) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v; want advice with %s", stderr, err, want)
		}
	}
}
