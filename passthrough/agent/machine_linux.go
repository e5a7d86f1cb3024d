package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// readMachine reads the kernel's counters. It omits those that it cannot read and reports them in the error.
func readMachine(iface string) (c hostCounters, err error) {
	var errs [3]error
	c.cpu, errs[0] = parseFile("/proc/stat", parseCPU)
	c.sent, errs[1] = parseFile("/proc/net/dev", func(text string) (uint64, error) { return parseSent(text, iface) })
	c.hasSent = errs[1] == nil
	c.pressure, errs[2] = parseFile("/proc/pressure/cpu", parsePressure)
	if errors.Is(errs[2], fs.ErrNotExist) || errors.Is(errs[2], errors.ErrUnsupported) {
		errs[2] = nil // the kernel has no pressure stall information
	}
	return c, errors.Join(errs[:]...)
}

func parseFile[T any](file string, parse func(string) (T, error)) (v T, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return v, err
	}
	if v, err = parse(string(b)); err != nil {
		err = fmt.Errorf("%s: %w", file, err)
	}
	return v, err
}

var errKernel = errors.New("has an unexpected format")

// parseCPU parses the first line of /proc/stat: "cpu", then the ticks for user, nice, system, idle, iowait, irq,
// softirq and steal. The guest fields that follow are already included in user and nice.
func parseCPU(text string) (t cpuTime, err error) {
	line, _, _ := strings.Cut(text, "\n")
	f := strings.Fields(line)
	if len(f) < 5 || f[0] != "cpu" {
		return cpuTime{}, errKernel
	}
	for i, word := range f[1:min(len(f), 9)] {
		n, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return cpuTime{}, errKernel
		}
		t.total += n
		if i != 3 && i != 4 {
			t.busy += n
		}
	}
	return t, nil
}

// parseSent returns the bytes sent by iface according to /proc/net/dev, or by all interfaces except loopback if iface
// is empty. After two header lines, each line has a name, a colon, eight receive counters and eight transmit counters,
// bytes first.
func parseSent(text, iface string) (sum uint64, err error) {
	found := false
	for line := range strings.Lines(text) {
		name, rest, ok := strings.Cut(line, ":")
		name = strings.TrimSpace(name)
		if !ok || iface != "" && name != iface || iface == "" && name == "lo" {
			continue
		}
		f := strings.Fields(rest)
		if len(f) < 9 {
			return 0, errKernel
		}
		n, err := strconv.ParseUint(f[8], 10, 64)
		if err != nil {
			return 0, errKernel
		}
		sum, found = sum+n, true
	}
	if iface != "" && !found {
		return 0, fmt.Errorf("interface %s no longer exists", iface)
	}
	return sum, nil
}

// parsePressure parses /proc/pressure/cpu. It returns the fraction of the last ten seconds in which some process waited
// for the CPU.
func parsePressure(text string) (share float64, err error) {
	_, rest, ok := strings.Cut(text, "some avg10=")
	word, _, _ := strings.Cut(rest, " ")
	v, err := strconv.ParseFloat(word, 64)
	if !ok || err != nil || !(v >= 0 && v <= 100) {
		return 0, errKernel
	}
	return v / 100, nil
}
