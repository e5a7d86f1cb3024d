//go:build e2e

package soak

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"
)

type symptom string

const (
	corrupt    symptom = "corrupt"     // a wrong CRC or container
	foreign    symptom = "foreign"     // a frame of another stream
	noKeyframe symptom = "no-keyframe" // a frame without its references
	torn       symptom = "torn"        // a jump of a packet counter
	gap        symptom = "gap"         // lost frames
	repeat     symptom = "repeat"
	pause      symptom = "pause" // late frames
	stuck      symptom = "stuck" // a pause that does not end
	mute       symptom = "mute"  // video without audio
	ptsBack    symptom = "pts-back"
	ptsJump    symptom = "pts-jump"
	avOffset   symptom = "av-offset"
	delay      symptom = "delay"
	slip       symptom = "slip" // of the timestamps against the clock
	date       symptom = "date" // of EXT-X-PROGRAM-DATE-TIME
	disconnect symptom = "disconnect"
	refused    symptom = "refused"
	httpError  symptom = "http"     // a failed request of an HLS player
	playlist   symptom = "playlist" // that contradicts an earlier one
	pulls      symptom = "pulls"    // several sessions at a source
	pushes     symptom = "pushes"   // none or several at the platform
	fills      symptom = "fills"    // several requests for a segment at the origin
	apiError   symptom = "api"
	crash      symptom = "crash"
	leak       symptom = "leak"
	noExit     symptom = "no-exit"
)

// A finding is a deviation from perfect delivery.
type finding struct {
	viewer
	process   *process // may be nil
	what      symptom
	track     track
	size      time.Duration
	count     int  // of pulls, pushes or fills
	isSwitch  bool // the frame is from another encoder than the last
	isAtStart bool // of the session
	detail    string
	at        time.Duration
	position  time.Duration // the capture time of the viewer's last frame
}

func (f finding) is(all ...symptom) bool { return slices.Contains(all, f.what) }

func (f finding) formatSize() string {
	if f.is(pulls, pushes, fills) {
		return strconv.Itoa(f.count)
	}
	return fmt.Sprintf("%.2fs", f.size.Seconds())
}

func (f finding) String() string {
	what := string(f.what)
	if f.track == audio {
		what = "audio-" + what
	}
	return fmt.Sprintf("%s\t%s\t%s\t%s\t%s@%v:%s\t%v\t%s", what, f.formatSize(), f.stream.path, f.stream.spec,
		f.kind, f.edge, f.habit, f.process, strings.Join(strings.Fields(f.detail), " "))
}

// A journal judges findings by the events so far, and writes both as lines of tab-separated values.
type journal struct {
	began  time.Time
	frames atomic.Int64 // that have been checked
	out    io.Writer    // must be safe for concurrent use

	mu     sync.Mutex
	events []*event
	faults []finding // that no rule allows
	uses   map[*allowance]map[symptom]tally
}

// A tally sums up the findings of one symptom that one rule has allowed.
type tally struct {
	times   int
	largest finding
}

func (t tally) with(f finding) tally {
	if t.times == 0 || f.size.Abs() > t.largest.size.Abs() || f.count > t.largest.count {
		t.largest = f
	}
	t.times++
	return t
}

func newJournal(out io.Writer) *journal {
	j := &journal{began: time.Now(), out: out, uses: map[*allowance]map[symptom]tally{}}
	for i := range allowances {
		j.uses[&allowances[i]] = map[symptom]tally{}
	}
	return j
}

// now returns the time since the start of the test.
func (j *journal) now() time.Duration { return time.Since(j.began) }

// log writes a line. Its time of day relates it to the edges' logs.
func (j *journal) log(fields ...any) {
	line := fmt.Sprintf("%.2f\t%s", j.now().Seconds(), time.Now().Format("15:04:05.000"))
	for _, f := range fields {
		line += fmt.Sprint("\t", f)
	}
	fmt.Fprintln(j.out, line)
}

// begin adds an event, and returns the function that ends it.
func (j *journal) begin(ev *event) (end func()) {
	j.log("event", ev.step, ev.processes)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.events = append(j.events, ev)
	return func() {
		j.log("over", ev.step)
		j.mu.Lock()
		defer j.mu.Unlock()
		ev.end = j.now()
	}
}

func (j *journal) record(f finding) {
	f.at = j.now()
	j.mu.Lock()
	verdict := "FAULT"
	if a := f.allowedBy(j.events); a != nil {
		verdict, j.uses[a][f.what] = a.page, j.uses[a][f.what].with(f)
	} else {
		j.faults = append(j.faults, f)
	}
	j.mu.Unlock()
	j.log(verdict, f)
}

func (j *journal) hasFault(match func(finding) bool) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.ContainsFunc(j.faults, match)
}

// formatUses returns a table of how often each allowance was used. j.mu must be held.
func (j *journal) formatUses() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "allowance\tsymptom\tuses\tlargest")
	for i, a := range allowances {
		uses := j.uses[&allowances[i]]
		if len(uses) == 0 {
			fmt.Fprintf(w, "%s\t-\t0\t-\n", a.name)
		}
		for _, what := range slices.Sorted(maps.Keys(uses)) {
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", a.name, what, uses[what].times, uses[what].largest.formatSize())
		}
	}
	w.Flush() //nolint:errcheck // a strings.Builder never fails
	return b.String()
}

// report fails the test with the first fault of each symptom.
func (j *journal) report(t *testing.T) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t.Logf("%d frames checked, %d faults, after the events %v", j.frames.Load(), len(j.faults), j.events)
	t.Log("\n" + j.formatUses())
	if j.frames.Load() == 0 {
		t.Error("no viewer has received a frame")
	}
	isReported := map[symptom]bool{}
	for _, f := range j.faults {
		if !isReported[f.what] {
			t.Errorf("at %.1f s: %v", f.at.Seconds(), f)
		}
		isReported[f.what] = true
	}
}
