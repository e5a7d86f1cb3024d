package outcome

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// A hint explains a reason to the operator.
type hint struct{ problem, remedy string }

// failureHints has the reasons with which a valid request fails.
var failureHints = map[proxy.Reason]hint{
	OriginStatus:          {"the origin responds with an error", "check its log, and the packager behind it"},
	Truncated:             {"the media breaks off", "check the origin and the link to it"},
	proxy.OriginDown:      {"the origin or source is down", "check that it runs, and that the edge can reach it"},
	proxy.OriginSlow:      {"the origin does not deliver in time", "check its load and the link to it"},
	proxy.OriginBad:       {"the origin's response is unusable", "check its log, and its last error in weir origins"},
	proxy.OriginRefused:   {"the origin rejects the edge's login", "correct the credentials in its URL"},
	proxy.AuthUnavailable: {"the authorization service does not respond", "check -admission.hook or -admission.jwt"},
	proxy.MediaNotReady:   {"the output cannot start", "check the encoder and its keyframe interval"},
	proxy.BadMedia:        {"the media is unusable", "check the encoder's settings"},
	proxy.NeedsSplitter:   {"the source cannot be relayed", "add splitter to -mode"},
	proxy.Loop:            {"requests return to this edge", "correct the origin that points back to it"},
}

// rejectionHint returns the hint for a cause that is a failure only because no player of the stream gets media.
func rejectionHint(c cause) hint {
	const orEnded = "the event may have ended, or else "
	switch {
	case c.reason != OriginStatus:
		return hint{fmt.Sprintf("the edge responds with status %d", c.status), "check the viewers' links, and the keys"}
	case isDenial(c.status):
		return hint{remedy: orEnded + "check that it allows this edge, and the files' permissions"}
	}
	return hint{remedy: orEnded + "check the packager, which may delete segments too early"}
}

// ViewerAlerts returns an alert for each stream whose viewers are refused at a limit, or fail or wait without a known
// cause. The edge as a whole has one only if no stream accounts for it.
func (r *Recorder) ViewerAlerts(hasKnownCause func(stream string) bool) (all []alert.Alert) {
	for _, rec := range r.open.stalled() {
		rec.classify()
		r.symptoms.add(rec)
	}
	var edge []finding
	var isAccounted [numSymptoms]bool
	findings, watched := r.symptoms.findings()
	isAccounted[failing] = slices.ContainsFunc(watched, hasKnownCause)
	isAccounted[late] = isAccounted[failing] || slices.ContainsFunc(findings, func(f finding) bool {
		return f.symptom == failing
	})
	for _, f := range findings {
		if f.stream == wholeEdge {
			edge = append(edge, f)
			continue
		}
		if f.isStarved && r.cfg.IsStreaming != nil && r.cfg.IsStreaming(f.stream) {
			continue
		}
		isAccounted[f.symptom] = true
		if f.symptom == limited || !hasKnownCause(f.stream) {
			all = append(all, f.alert())
		}
	}
	for _, f := range edge {
		if !isAccounted[f.symptom] {
			all = append(all, f.alert())
		}
	}
	return all
}

func (f *finding) alert() alert.Alert {
	if f.symptom == late {
		return f.lateAlert()
	}
	c := f.mainCause()
	a := alert.Alert{Path: f.stream, Since: f.since, Reason: string(c.reason), NeedsLog: true}
	if f.symptom == limited {
		a.Kind = alert.ViewersLimited
		a.Message = fmt.Sprintf("viewers are refused at a limit: %s; raise the limit, or add capacity",
			cmp.Or(c.detail, "the origins are full (their max option, or their agents' capacity)"))
		a.Error = fmt.Sprintf("%d refusals with status %d in the last %v", f.total, c.status, windowDuration)
		return a
	}
	h, isFailure := failureHints[c.reason]
	isRejection := !isFailure || c.reason == OriginStatus && c.status < http.StatusInternalServerError
	if f.isStarved && isRejection {
		h = rejectionHint(c)
	}
	switch {
	case c.reason == OriginStatus:
		h.problem = fmt.Sprintf("the origin responds with status %d", c.status)
	case c.detail != "":
		h.problem = c.detail
	}
	if c.origin != "" {
		h.problem += " (" + c.origin + ")"
	}
	a.Kind, a.Message = alert.ViewersFailing, fmt.Sprintf("viewers fail: %s; %s", h.problem, h.remedy)
	a.Error = fmt.Sprintf("%d of %d requests in the last %v; weir tail -failed shows them",
		f.total, f.total+f.served, windowDuration)
	if f.isStarved {
		a.Error = fmt.Sprintf("no player has got media for %v; weir tail -errors shows their requests",
			time.Since(f.since).Round(time.Second))
	}
	return a
}

// mainCause returns the most frequent cause, with the names of all origins that it has occurred at.
func (f *finding) mainCause() cause {
	counts, origins := map[cause]int{}, map[cause][]string{}
	for c, n := range f.causes {
		origin := c.origin
		c.origin = ""
		counts[c] += n
		if origin != "" {
			origins[c] = append(origins[c], origin)
		}
	}
	main := slices.MaxFunc(slices.Collect(maps.Keys(counts)), func(a, b cause) int {
		return cmp.Or(counts[a]-counts[b], cmp.Compare(a.reason, b.reason), a.status-b.status)
	})
	main.origin = strings.Join(slices.Sorted(slices.Values(origins[main])), ", ")
	return main
}
