package ssh

import (
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/dustin/go-humanize/english"

	"carillon/internal/filesystem"
)

// program is an executable of Carillon on this machine.
type program struct {
	file, sha256 string
	platform     string // GOOS/GOARCH
	version      string
}

// programs are executables of one version for different platforms.
type programs []program

// readPrograms inspects this process's executable and the executables for other platforms. This process's comes
// last in the result, so that an executable that the user has supplied for the same platform takes precedence.
func readPrograms(selfPath string, others []string) (programs, error) {
	self, err := readProgram(selfPath)
	if err != nil {
		return nil, err
	}

	var all programs
	for _, file := range others {
		p, err := readProgram(file)
		if err != nil {
			return nil, err
		}
		if p.version != self.version {
			return nil, fmt.Errorf("program %s has version %s; expected %s, as this one", file, p.version, self.version)
		}
		all = append(all, p)
	}
	return append(all, self), nil
}

func readProgram(file string) (p program, err error) {
	info, err := buildinfo.ReadFile(file)
	if err != nil {
		return p, fmt.Errorf("program: %w", err)
	}

	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}

	p = program{
		file:     file,
		platform: settings["GOOS"] + "/" + settings["GOARCH"],
		version:  info.Main.Path + " " + info.Main.Version,
	}
	p.sha256, err = filesystem.HashFile(file, sha256.New())
	return p, err
}

// goNames turns the lowercased output of `uname -sm` into GOOS/GOARCH.
var goNames = strings.NewReplacer("x86_64", "amd64", "aarch64", "arm64", " ", "/")

// choose returns the program for a host, given the output of `uname -sm` there.
func (all programs) choose(h Host, uname string) (program, error) {
	platform := goNames.Replace(strings.ToLower(lastLine(uname)))

	var available []string
	for _, p := range all {
		if p.platform == platform {
			return p, nil
		}
		available = append(available, p.platform)
	}
	return program{}, fmt.Errorf("host %s is %s, and %w, only for %s", h.Name, platform, ErrNoProgram, english.WordSeries(available, "and"))
}

// lastLine returns the last line of a script's output. A login script may have printed something first, even without
// a newline, so the scripts begin with an empty line.
func lastLine(output string) string { return output[strings.LastIndexByte(output, '\n')+1:] }

// ErrNoProgram means that none of the executables matches a host's operating system and architecture.
var ErrNoProgram = errors.New("there is no program for it")

// remotePath returns where a host keeps the program. A shell must expand the path.
func (p program) remotePath() string { return "$HOME/.cache/carillon/bin/carillon-" + p.sha256[:16] }

// installProgram copies the program for a host's platform to that host, unless it is there already. It returns
// the program's remotePath. The copy has no deadline, because the uplink may be slow.
func (c Config) installProgram(ctx context.Context, h Host, all programs, progress *copyProgress) (string, error) {
	// A login script or a home directory may hang, while the connection stays alive.
	asking, cancel := withRequestTimeout(ctx)
	defer cancel()

	uname, err := runScript(asking, c.Runner, h, "echo; uname -sm", nil)
	if err != nil {
		return "", err
	}
	p, err := all.choose(h, uname)
	if err != nil {
		return "", err
	}

	hashScript := fmt.Sprintf(`echo; sha256sum "%s" 2>/dev/null | cut -d' ' -f1`, p.remotePath())
	remoteHash, err := runScript(asking, c.Runner, h, hashScript, nil)
	if err != nil {
		return "", err
	}
	if lastLine(remoteHash) == p.sha256 {
		return p.remotePath(), nil
	}

	c.Note("copying the program to " + h.Name)
	f, err := os.Open(p.file)
	if err != nil {
		return "", err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	progress.add(0, info.Size())

	script := fmt.Sprintf(`program="%s"; size=%d; patience=%d; %s`, p.remotePath(), info.Size(), copyPatience, oneLine(installScript))
	_, err = runScript(ctx, c.Runner, h, script, io.TeeReader(f, progress))
	if sent, seekErr := f.Seek(0, io.SeekCurrent); err != nil && seekErr == nil {
		progress.add(-sent, -info.Size()) // The next attempt starts again.
	}
	return p.remotePath(), err
}

// copyPatience is how many seconds a copy may make no progress.
const copyPatience = 60

// installScript writes its standard input to $program, if that has $size bytes. A broken connection looks like the end of
// the input. The script removes its partial file, and those that a host's crash has left an hour ago or earlier. It gives up after
// $patience seconds without data, because the host may not notice for hours that this machine has gone offline.
const installScript = `set -e
mkdir -p "$(dirname "$program")"
find "$(dirname "$program")" -name 'carillon-*.partial' -mmin +60 -exec rm -f {} + || true
partial="$program.$$.partial"
trap 'rm -f "$partial"' EXIT
trap 'exit 1' HUP INT TERM PIPE
: >"$partial"
exec 3<&0
cat <&3 >"$partial" & copy=$!
idle=0
while [ $idle -lt "$patience" ] && kill -0 $copy 2>/dev/null; do before=$(wc -c <"$partial"); sleep 1
if [ $(wc -c <"$partial") -eq $before ]; then idle=$((idle + 1)); else idle=0; fi; done
kill $copy 2>/dev/null || true
[ $(wc -c <"$partial") -eq "$size" ] || { echo "the copy of the program is incomplete" >&2; exit 1; }
chmod 755 "$partial"
mv "$partial" "$program"
"$program" --version`

// copyProgress adds up the copies to all hosts. It is safe for concurrent use.
type copyProgress struct {
	report func(what string, done, total int)

	mu          sync.Mutex // guards the fields below
	done, total int64      // bytes
}

// Write counts bytes that were sent.
func (p *copyProgress) Write(sent []byte) (int, error) {
	p.add(int64(len(sent)), 0)
	return len(sent), nil
}

// add reports the progress if it has changed by a megabyte.
func (p *copyProgress) add(done, total int64) {
	const megabyte = 1_000_000

	p.mu.Lock()
	defer p.mu.Unlock()

	before := p.done / megabyte
	p.done += done
	p.total += total

	if p.done/megabyte > before || total > 0 {
		p.report("copying the program, in MB", int(p.done/megabyte), int(p.total/megabyte))
	}
}

// oneLine joins the lines of a script, because a login shell such as csh refuses a quoted newline.
func oneLine(script string) string { return strings.ReplaceAll(script, "\n", "; ") }
