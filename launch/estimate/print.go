package estimate

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// String formats the estimate, without its warnings.
func (e Estimate) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; computed, not measured\n\n%s\n\n", e.Machines, e.Memory.Table())
	step := fmt.Sprintf("%s for %s tokens, limited by %s", seconds(e.Step.Seconds()), humanize.Comma(int64(e.Tokens)), e.Step.Limit())
	for _, line := range [][2]string{
		{"a step", step},
		{"  forward", phase(e.Step.Forward)},
		{"  backward", phase(e.Step.Backward)},
		{"  then", phase(e.Step.Update)},
		{"devices busy", e.busyText()},
		{"sent", e.Traffic.String()},
		{"a checkpoint", humanize.Bytes(uint64(e.Checkpoint))},
		{"the job", e.jobText()},
	} {
		fmt.Fprintf(&b, "%-14s%s\n", line[0], line[1])
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// String describes the machines in one line.
func (m Machines) String() string {
	text := fmt.Sprintf("%s with %d x %s (%s) and %d cores",
		english.Plural(m.Count, "machine", ""), m.Devices, m.Device.Name, humanize.Bytes(uint64(m.Device.Memory)), m.Cores)
	if m.Count > 1 {
		text += ", " + humanize.SI(m.Link, "bit/s")
	}
	return text
}

// phase lists resources that work at the same time.
func phase(all []Resource) string {
	var texts []string
	for _, r := range all {
		texts = append(texts, r.Name+" "+seconds(r.Seconds))
	}
	return strings.Join(texts, "; ")
}

func (e Estimate) busyText() string {
	text := fmt.Sprintf("%.0f %% of a step", 100*e.Busy)
	if e.BusyLanes > 0 && e.Busy < busyEnough {
		text += fmt.Sprintf("; %.0f %% with lanes: %d, and then a host needs up to %s",
			100*busyEnough, e.BusyLanes, humanize.Bytes(uint64(e.BusyMemory)))
	}
	return text
}

func (e Estimate) jobText() string {
	text := english.Plural(int(e.Steps), "step", "") + " in " + seconds(3600*e.Hours())
	if e.Machines.Price > 0 {
		text += fmt.Sprintf(", which cost %.2f", e.Cost())
	}
	return text + ", without startup, evaluations and lost machines"
}

// seconds formats a time with two or three digits.
func seconds(s float64) string {
	switch {
	case s >= 7200:
		return fmt.Sprintf("%.1f hours", s/3600)
	case s >= 600:
		return fmt.Sprintf("%.0f minutes", s/60)
	case s >= 1:
		return fmt.Sprintf("%.1f s", s)
	default:
		d := time.Duration(s * float64(time.Second))
		return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
	}
}
