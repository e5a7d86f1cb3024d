//go:build e2e

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
)

var (
	outageBinaries = flag.String("weir", "", "BenchmarkFleetOutage: absolute `paths` of one binary, or of one per "+
		"edge with commas. The first edge fails, and the agents run the last binary")
	outageEvents = flag.String("events", "origins,kill,freeze,unplug,packagers,show",
		"BenchmarkFleetOutage: the `events` to run")
	outageRuns = flag.Int("runs", 1, "BenchmarkFleetOutage: the `number` of runs of each event")
)

// An outagePhase is something that happens to the first edge, and the time for which viewers are then measured.
type outagePhase struct {
	name   string
	length time.Duration
	begin  func(*outageSite)
}

// outagePhases has the phases of each event. Each lasts well beyond its bar, plus a player's buffer of 6 s.
var outagePhases = map[string][]outagePhase{
	"origins": {{"loses its origins", 40 * time.Second, (*outageSite).cutOffOrigins}},
	"kill":    {{"is killed", 20 * time.Second, func(s *outageSite) { s.signal(syscall.SIGKILL) }}},
	"freeze": {
		{"is frozen", 20 * time.Second, func(s *outageSite) { s.signal(syscall.SIGSTOP) }},
		{"thaws", 20 * time.Second, func(s *outageSite) { s.signal(syscall.SIGCONT) }},
	},
	"unplug": {{"is unplugged", 20 * time.Second, (*outageSite).unplug}},
}

// outageCalm is how long all players play before an event.
const outageCalm = 8 * time.Second

// BenchmarkFleetOutage prints what viewers get when one of three edges behind HAProxy fails. That edge pulls and
// packages the live stream, and owns the proxied playlist. An nginx cache on each edge's host shares its fate. Each
// event has a new deployment, because a player that has stalled has a longer buffer. The events "packagers" and
// "show" have deployments of their own; see runPackagers and runShow.
func BenchmarkFleetOutage(b *testing.B) {
	table := &outageTable{cells: map[outageRow]*[2][]stallFigure{}}
	packagers := &packagerTable{cells: map[[2]string][]stallFigure{}}
	shows := &showBench{dir: b.TempDir(), cells: map[showCell][]stallFigure{}}
	for range *outageRuns {
		for event := range strings.SplitSeq(*outageEvents, ",") {
			switch {
			case event == "packagers":
				for _, segmentType := range []string{"mpegts", "fmp4"} {
					b.Run(event+"/"+segmentType, func(b *testing.B) { runPackagers(b, segmentType, packagers) })
				}
			case len(showEventsOf(event)) > 0:
				shows.run(b, showEventsOf(event))
			case outagePhases[event] != nil:
				b.Run(event, func(b *testing.B) { runOutage(b, outagePhases[event], table) })
			default:
				b.Fatalf("-events %s: must be origins, kill, freeze, unplug, packagers, show, or show/ and one of "+
					"calm, drain, upgrade, rolling, kill, freeze and encoder", event)
			}
		}
	}
	table.print()
	packagers.print()
	shows.print()
}

// outageBinary returns the first binary of -weir, or else builds one.
func outageBinary(b *testing.B) string {
	if first, _, _ := strings.Cut(*outageBinaries, ","); first != "" {
		return first
	}
	return harness.ReleaseBinary(b)
}

func runOutage(b *testing.B, phases []outagePhase, table *outageTable) {
	site := startOutageSite(b)
	meters := site.startPlayers()
	calm := outagePhase{"is healthy", outageCalm, func(*outageSite) {}}
	for _, phase := range append([]outagePhase{calm}, phases...) {
		site.waitForEndOfSegment()
		began := time.Now()
		phase.begin(site)
		proxy.Sleep(b.Context(), phase.length)
		ended := time.Now()
		for i, own := range meters[0] {
			others := []stallFigure{meters[1][i].between(began, ended), meters[2][i].between(began, ended)}
			table.add(outageRow{phase.name, own.stream, own.measure}, own.between(began, ended), worstOf(others))
		}
	}
}

// waitForEndOfSegment waits until the packager has nearly completed a segment, which is the worst time for it to fail.
func (s *outageSite) waitForEndOfSegment() {
	const segment, margin = 2 * time.Second, 400 * time.Millisecond
	proxy.Sleep(s.b.Context(), (2*segment-margin-time.Since(s.segments.end())%segment)%segment)
}

type outageRow struct{ phase, stream, measure string }

// An outageTable has the figures of all runs, at the failed edge and at the worse of the others.
type outageTable struct {
	rows  []outageRow
	cells map[outageRow]*[2][]stallFigure
}

func (t *outageTable) add(row outageRow, own, others stallFigure) {
	if t.cells[row] == nil {
		t.rows = append(t.rows, row)
		t.cells[row] = new([2][]stallFigure)
	}
	cells := t.cells[row]
	cells[0] = append(cells[0], own)
	cells[1] = append(cells[1], others)
}

func printMedianLegend() {
	fmt.Printf("\nLongest stall in seconds, and the sum of several; > marks one that had not ended. Medians of %d.\n",
		*outageRuns)
}

func (t *outageTable) print() {
	if len(t.rows) == 0 {
		return
	}
	printMedianLegend()
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "AN EDGE\tSTREAM\tPLAYER\tAT THAT EDGE\tAT THE OTHERS")
	for _, row := range t.rows {
		own, others := medianOf(t.cells[row][0]), medianOf(t.cells[row][1])
		fmt.Fprintf(w, "%s\t%s\t%s\t%v\t%v\n", row.phase, row.stream, row.measure, own, others)
	}
}

// A stallFigure sums up a player's stalls, in seconds.
type stallFigure struct {
	longest, total float64
	isOpen         bool   // the longest had not ended
	fatal          string // the player's first fatal error
}

func (f stallFigure) String() string {
	text := fmt.Sprintf("%.1f", f.longest)
	if f.isOpen {
		text = ">" + text
	}
	if f.total > f.longest+0.05 {
		text += fmt.Sprintf(" (%.1f)", f.total)
	}
	return text
}

func compareStalls(a, b stallFigure) int { return cmp.Compare(a.longest, b.longest) }

func worstOf(all []stallFigure) stallFigure {
	worst := slices.MaxFunc(all, compareStalls)
	worst.total = slices.Max(totalsOf(all))
	return worst
}

func medianOf(all []stallFigure) stallFigure {
	median := slices.SortedFunc(slices.Values(all), compareStalls)[len(all)/2]
	median.total = harness.Median(totalsOf(all))
	return median
}

func totalsOf(all []stallFigure) (totals []float64) {
	for _, f := range all {
		totals = append(totals, f.total)
	}
	return totals
}
