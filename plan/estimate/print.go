package estimate

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"carillon/model/steptime"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// String formats the estimate, without its warnings.
func (e Estimate) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; computed, not measured\n", e.Machines)
	if working := e.Traffic.Nodes; working > 0 && working < e.Machines.Count {
		fmt.Fprintf(&b, "the job has lanes for only %d of these machines, and the others would wait\n", working)
	}
	fmt.Fprintf(&b, "\n%s\n\n", e.Memory.Table())

	step := fmt.Sprintf("%s for %s tokens, limited by %s", seconds(e.Step.Seconds()), humanize.Comma(int64(e.Tokens)), e.Step.Limit())

	lines := []struct{ label, text string }{
		{"optimizer", e.placementText()},
		{"a step", step},
		{"  forward", phase(e.Step.Forward)},
		{"  backward", phase(e.Step.Backward)},
		{"devices busy", e.busyText()},
		{"copied", e.copiedText()},
		{"sent", e.Traffic.String()},
		{"a checkpoint", e.checkpointText()},
		{"preemption", e.noticeText()},
		{"the job", e.jobText()},
	}
	for _, line := range lines {
		fmt.Fprintf(&b, "%-14s%s\n", line.label, line.text)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// phase formats the duration of a step's forward or backward phase, and how long each resource is busy during it.
func phase(p steptime.Phase) string {
	var texts []string
	for _, r := range p.Resources {
		texts = append(texts, r.Name+" "+seconds(r.Seconds))
	}
	return seconds(p.Seconds) + ", with overlap: " + strings.Join(texts, "; ")
}

func (e Estimate) placementText() string {
	if e.Step.Placement.OnDevices {
		return "on the devices, because " + e.Step.Placement.Why
	}
	return "on the host, because " + e.Step.Placement.Why
}

func (e Estimate) copiedText() string {
	text := humanize.Bytes(uint64(e.Step.Copied)) + " per step between the hosts and their devices"
	if e.Step.PeerBytes > 0 {
		text += ", and " + humanize.Bytes(uint64(e.Step.PeerBytes)) + " between the devices"
	}
	return text
}

func (e Estimate) checkpointText() string {
	return fmt.Sprintf("%s, saved in %s; training pauses for %s",
		humanize.Bytes(uint64(e.Save.Bytes)), seconds(e.Save.Seconds), seconds(e.Save.Pause))
}

// noticeText says whether a checkpoint can be saved between a preemption notice and the machine's shutdown. Google
// Cloud and Azure give 30 s of notice, and AWS gives 120 s.
func (e Estimate) noticeText() string {
	const loss = "the steps since the last checkpoint are lost if all machines go at once"
	switch {
	case e.Save.Notice <= 30:
		return "a notice of 30 s is enough to save a checkpoint"
	case e.Save.Notice <= 120:
		return "a notice of 120 s is enough to save a checkpoint; with one of 30 s, " + loss
	}
	return "even a notice of 120 s is too short to save a checkpoint, so " + loss
}

func (e Estimate) busyText() string {
	text := fmt.Sprintf("%.0f %% of a step", 100*e.Step.Busy)
	if e.BusyLanes > 0 {
		text += fmt.Sprintf("; %.0f %% with a larger batch (lanes: %d), for which a host needs up to %s",
			100*busyEnough, e.BusyLanes, humanize.Bytes(uint64(e.BusyMemory)))
	}
	return text
}

func (e Estimate) jobText() string {
	text := english.Plural(int(e.Steps), "step", "") + " in " + seconds(3600*e.Hours())
	if e.Machines.Price > 0 {
		text += fmt.Sprintf(", at a cost of %.2f", e.Cost())
	}
	return text + "; this includes " + english.Plural(e.Saves, "checkpoint", "") + ", but no startup, evaluations or lost machines"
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

// MarshalJSON returns the main figures. The memory is that of one machine.
func (e Estimate) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{
		"nodes":                 e.Machines.Count,
		"memory":                e.Memory,
		"steps":                 e.Steps,
		"tokens_per_step":       e.Tokens,
		"seconds_per_step":      e.Step.Seconds(),
		"bytes_sent_per_step":   e.Traffic.Bytes,
		"bytes_copied_per_step": e.Step.Copied,
		"peer_bytes_per_step":   e.Step.PeerBytes,
		"optimizer_on_devices":  e.Step.Placement.OnDevices,
		"device_utilization":    e.Step.Busy,
		"hours":                 e.Hours(),
		"cost":                  e.Cost(),
		"warnings":              e.Warnings,
	})
}
