//go:build e2e

package failover

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/cmd/weir/internal/harness"
)

// A viewerImpact is the worst that viewers of one kind experienced during a fault.
type viewerImpact struct {
	viewers    int
	packetGap  time.Duration // longest time without a packet; for HLS, the slowest request
	worst      string        // path of that request
	videoGap   time.Duration // longest time without video
	brokenGOPs int           // times that video resumed without a keyframe
	step       time.Duration // largest disagreement between two RTCP sender reports
	stalled    time.Duration // for HLS, the time with an empty buffer
	late       int           // VOD viewers that were nearly finished before the fault, and are excluded

	// For VOD, in seconds; see vodResult.
	offset, offsetAfterResume, back, forward, missing float64

	problems []string
}

func (f *viewerImpact) addProblem(format string, args ...any) {
	f.problems = append(f.problems, fmt.Sprintf(format, args...))
}

// liveImpacts returns and resets the statistics of the live viewers, by kind.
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

// addTransientImpacts adds the results of the VOD viewers and downloads that were started for one fault.
func (r *testbed) addTransientImpacts(
	impacts map[string]*viewerImpact, vod map[string][]*vodViewer, downloads map[string][]*download,
) {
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
			f.offset, f.offsetAfterResume, f.back, f.forward = max(f.offset, res.off),
				max(f.offsetAfterResume, res.offAgain), max(f.back, res.repeated), max(f.forward, res.skipped)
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

// formatImpacts formats one line per kind of viewer.
func formatImpacts(impacts map[string]*viewerImpact) string {
	var b strings.Builder
	for _, kind := range slices.Sorted(maps.Keys(impacts)) {
		f := impacts[kind]
		fmt.Fprintf(&b, "  %-12s %3d  packet gap %6d ms  video gap %6d ms  off %.2f %.2f back %.2f forward %.2f "+
			"missing %.2f s  broken %d  reports step %v  stalled %v  wrong %d  %s\n", kind, f.viewers,
			f.packetGap.Milliseconds(), f.videoGap.Milliseconds(), f.offset, f.offsetAfterResume, f.back, f.forward,
			f.missing, f.brokenGOPs, f.step.Round(time.Millisecond), f.stalled.Round(time.Millisecond),
			len(f.problems), f.worst)
		for _, p := range f.problems[:min(3, len(f.problems))] {
			fmt.Fprintf(&b, "      %s\n", p)
		}
	}
	return b.String()
}

// maxReportStep is less than one audio frame. With a larger step, players that synchronize by RTCP sender reports would
// see time go backwards.
const maxReportStep = 20 * time.Millisecond

func (f *viewerImpact) limitDuration(what string, got, want time.Duration) {
	if got > want {
		f.addProblem("%v %s, want at most %v", got, what, want)
	}
}

func (f *viewerImpact) limitToGOP(what string, got float64) {
	if got > harness.GOPDuration.Seconds() {
		f.addProblem("%s %.3f s, want at most one GOP", what, got)
	}
}
