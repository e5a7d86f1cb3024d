package failover

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/cmd/weir/internal/harness"
)

// A figure is what viewers of one kind noticed of a fault.
type viewerImpact struct {
	viewers    int
	packetGap  time.Duration // the longest without a packet; over HLS, until something asked for was there
	worst      string        // what that was
	videoGap   time.Duration // the longest without a picture
	brokenGOPs int           // times that pictures went on with something else than a key frame
	step       time.Duration // see watcher
	stalled    time.Duration // over HLS: how long nothing was left to play
	late       int           // stored streams that were nearly over before it: they do not count

	// Of stored streams, in seconds: see storedResult.
	offset, offsetAfterResume, back, forward, missing float64

	problems []string
}

func (f *viewerImpact) addProblem(format string, args ...any) {
	f.problems = append(f.problems, fmt.Sprintf(format, args...))
}

// watched is what those noticed who stay, since it was asked before.
func (r *testbed) liveImpacts() map[string]*viewerImpact {
	impacts := map[string]*viewerImpact{}
	for kind, all := range r.live {
		f := &viewerImpact{viewers: len(all)}
		impacts[kind] = f
		for _, w := range all {
			s := w.TakeStats()
			f.packetGap, f.videoGap = max(f.packetGap, s.PacketGap), max(f.videoGap, s.VideoGap)
			f.brokenGOPs += s.BrokenGOPs
			f.step = max(f.step, s.ReportStep)
			if s.Err != nil {
				f.addProblem("%v", s.Err)
			}
		}
	}
	for kind, all := range r.playing {
		f := &viewerImpact{viewers: len(all)}
		impacts[kind] = f
		for _, p := range all {
			p.mu.Lock()
			if p.slowest > f.packetGap {
				f.packetGap, f.worst = p.slowest, p.worst
			}
			f.stalled = max(f.stalled, p.stalled)
			for _, err := range p.errs {
				f.addProblem("%v", err)
			}
			p.stalled, p.slowest, p.errs = 0, 0, nil
			p.mu.Unlock()
		}
	}
	return impacts
}

// passed adds what those noticed who came for this.
func (r *testbed) addTransientImpacts(impacts map[string]*viewerImpact, vod map[string][]*vodViewer, downloads map[string][]*download) {
	for kind, all := range vod {
		f := &viewerImpact{viewers: len(all)}
		impacts[kind] = f
		for _, s := range all {
			if s.wasNearlyOver() {
				f.late++
				continue
			}
			res := s.result()
			f.packetGap = max(f.packetGap, res.silence)
			f.offset, f.offsetAfterResume, f.back, f.forward = max(f.offset, res.off), max(f.offsetAfterResume, res.offAgain), max(f.back, res.repeated), max(f.forward, res.skipped)
			f.missing = max(f.missing, res.missing)
			if res.err != nil {
				f.addProblem("from %.3f: %v", s.from, res.err)
			}
		}
	}
	for kind, all := range downloads {
		f := &viewerImpact{viewers: len(all)}
		impacts[kind] = f
		for _, d := range all {
			f.packetGap = max(f.packetGap, d.gaps.Gap)
			if d.err != nil {
				f.addProblem("%s: %v", d.path, d.err)
			}
		}
	}
}

// table is the figures as text.
func formatImpacts(impacts map[string]*viewerImpact) string {
	var b strings.Builder
	for _, kind := range slices.Sorted(maps.Keys(impacts)) {
		f := impacts[kind]
		fmt.Fprintf(&b, "  %-12s %3d  silence %6d ms  picture %6d ms  off %.2f %.2f back %.2f forward %.2f missing %.2f s  broken %d  reports step %v  stalled %v  wrong %d  %s\n", kind, f.viewers,
			f.packetGap.Milliseconds(), f.videoGap.Milliseconds(), f.offset, f.offsetAfterResume, f.back, f.forward, f.missing, f.brokenGOPs, f.step.Round(time.Millisecond), f.stalled.Round(time.Millisecond), len(f.problems), f.worst)
		for _, p := range f.problems[:min(3, len(f.problems))] {
			fmt.Fprintf(&b, "      %s\n", p)
		}
	}
	return b.String()
}

// reportStep is less than a frame of sound: players that go by reports would see time go
// back otherwise.
const maxReportStep = 20 * time.Millisecond

func (f *viewerImpact) limitDuration(what string, got, want time.Duration) {
	if got > want {
		f.addProblem("%v %s, want at most %v", got, what, want)
	}
}

func (f *viewerImpact) limitToGOP(what string, got float64) {
	if got > harness.GOPDuration.Seconds() {
		f.addProblem("%s %.3f s, want at most a group of pictures", what, got)
	}
}
