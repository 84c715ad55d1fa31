package memory

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// String summarizes the prediction in one line.
func (p Prediction) String() string {
	all, _ := p.Host()

	line := "memory: about "
	if reading, isPeak := p.whileReading(); isPeak {
		line += formatBytes(reading) + " to read the data, then "
	}
	line += formatBytes(all)

	if p.Nodes > 1 {
		line += fmt.Sprintf(" for %d nodes, %s each", p.Nodes, formatBytes(p.nodeHostBytes(p.Node)))
	}
	if p.NodesLeft < p.Nodes {
		line += fmt.Sprintf("; %s each %s", formatBytes(p.nodeHostBytes(p.Lost)), p.IfNodesFail())
	}
	if p.SeparateDevice {
		line += "; " + p.deviceLine()
	}
	return line
}

// IfNodesFail names the case that p.Lost predicts, such as "if 2 nodes fail".
func (p Prediction) IfNodesFail() string {
	return "if " + english.Plural(p.Nodes-p.NodesLeft, "node fails", "nodes fail")
}

// whileReading returns the memory of this process while it reads the data, and whether that is more than training needs.
func (p Prediction) whileReading() (bytes int64, isPeak bool) {
	bytes = coordinatorBytes + p.Reading
	training, _ := p.Host()
	return bytes, bytes > training
}

func (p Prediction) deviceLine() string {
	wanted := "a node needs " + formatBytes(p.Node.Device()) + " on its device"
	switch {
	case p.DeviceMemory == 0:
		return wanted + "; the device's memory is unknown and not checked"
	case p.Offloaded() > 0 && p.DeviceLeast <= p.DeviceMemory:
		return wanted + ", which has " + formatBytes(p.DeviceMemory) +
			": the rest is offloaded to the host, which is slower and gives the same result"
	}
	return wanted + ", which has " + formatBytes(p.DeviceMemory)
}

// column is a column of the memory table.
type column struct {
	title    string
	items    Node
	bytes    func(Item) int64
	together string // the total of all processes
}

// columns returns the table's columns: the memory with all nodes, and after two nodes are lost. A device with its
// own memory gets separate columns.
func (p Prediction) columns() []column {
	all, lost := p.Host()
	both := func(i Item) int64 { return i.Host + i.Device }
	columns := []column{
		{title: "normally", items: p.Node, bytes: both, together: formatBytes(all)},
		{title: p.IfNodesFail(), items: p.Lost, bytes: both, together: formatBytes(lost)},
	}

	if p.SeparateDevice {
		host := func(i Item) int64 { return i.Host }
		device := func(i Item) int64 { return i.Device }
		columns = []column{
			{title: "host", items: p.Node, bytes: host, together: formatBytes(all)},
			{title: "device", items: p.Node, bytes: device},
			{title: p.IfNodesFail() + ": host", items: p.Lost, bytes: host, together: formatBytes(lost)},
			{title: "device", items: p.Lost, bytes: device},
		}
	}

	// Drop the columns for failures if the job has no node to spare.
	if p.NodesLeft == p.Nodes {
		return columns[:len(columns)/2]
	}
	return columns
}

// Table lists a node's items, one per line: their size now, and after two nodes are lost.
func (p Prediction) Table() string {
	lines := []string{p.row("memory of a node", func(c column) string { return c.title })}
	for i, item := range p.Node {
		lines = append(lines, p.row(item.Name, func(c column) string { return formatBytes(c.bytes(c.items[i])) }))
	}

	lines = append(lines, p.row("total", column.sum))
	if p.Coordinators > 0 {
		processes := english.Plural(p.Nodes, "node", "") + ", " + english.Plural(p.Coordinators, "coordinator", "")
		lines = append(lines, p.row(processes, func(c column) string { return c.together }))
	}

	if reading, isPeak := p.whileReading(); isPeak {
		lines = append(lines, "before training, reading the data takes "+formatBytes(reading))
	}
	if p.SeparateDevice && p.DeviceLeast > 0 {
		lines = append(lines, "with offloading, the job needs at least "+formatBytes(p.DeviceLeast)+" of device memory")
	}
	if p.Offloaded() > 0 {
		lines = append(lines, "the device has "+formatBytes(p.DeviceMemory)+"; the rest is offloaded to the host")
	}
	return strings.Join(lines, "\n")
}

func (c column) sum() string {
	var sum int64
	for _, item := range c.items {
		sum += c.bytes(item)
	}
	return formatBytes(sum)
}

func (p Prediction) row(name string, cell func(column) string) string {
	line := fmt.Sprintf("%-38s", name)
	for _, c := range p.columns() {
		line += fmt.Sprintf(" %*s", max(10, len(c.title)+2), cell(c))
	}
	return strings.TrimRight(line, " ")
}

func formatBytes(n int64) string { return humanize.Bytes(uint64(n)) }

// MarshalJSON returns the totals, in bytes.
func (p Prediction) MarshalJSON() ([]byte, error) {
	host, afterLoss := p.Host()
	totals := map[string]int64{"host_bytes": max(host, afterLoss)}
	if p.SeparateDevice {
		totals["device_bytes"] = max(p.Node.Device(), p.Lost.Device())
	}
	return json.Marshal(totals)
}
