package launch

import (
	"fmt"
	"os"
	"path/filepath"

	gopsprocess "github.com/shirou/gopsutil/v4/process"

	"carillon/internal/subprocess"
)

// process is a local node or coordinator, with a log file.
type process struct {
	*subprocess.Process
	log            string // path of the log
	peakBytes      int64  // peak memory, as of the last sample
	restarted      bool   // whether the process replaces one that exited
	pollsSinceExit int    // how many times fleet.supervise has run since the process exited
}

// startProcess starts command as a child process that logs to logDir/name.log.
func startProcess(name string, command, env []string, logDir string) (*process, error) {
	log := filepath.Join(logDir, name+".log")
	out, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}

	p, err := subprocess.Start(name, command, env, out)
	return &process{Process: p, log: log}, err
}

// exitError says in one line why the process ended.
func (p *process) exitError() error {
	if p.Killed() {
		return fmt.Errorf("%w (log: %s)", p.Err(), p.log)
	}
	return p.ExitError()
}

// sampleMemory updates peakBytes. It is called repeatedly, because the system forgets the
// value when the process ends.
func (p *process) sampleMemory() {
	child, err := gopsprocess.NewProcess(int32(p.Pid()))
	if err != nil {
		return
	}
	if m, err := child.MemoryInfo(); err == nil {
		p.peakBytes = max(p.peakBytes, int64(max(m.HWM, m.RSS)))
	}
}
