package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/proxy/config/source"
	"weir/proxy/monitor/alert"
	"weir/proxy/monitor/stream"
)

// An Alert is something that is wrong now.
type Alert = alert.Alert

// alertGauges count the current alerts.
type alertGauges struct {
	all    prometheus.Gauge
	byKind *prometheus.GaugeVec
	counts map[alert.Kind]int // of every kind that has occurred
}

func newAlertGauges(reg prometheus.Registerer) alertGauges {
	g := alertGauges{
		all: promauto.With(reg).NewGauge(prometheus.GaugeOpts{
			Name: "weir_alerts", Help: "Problems that the dashboard and weir alerts list.",
		}),
		byKind: promauto.With(reg).NewGaugeVec(prometheus.GaugeOpts{
			Name: "weir_alerts_by_kind", Help: "Problems that the dashboard and weir alerts list, by their kind.",
		}, []string{"kind"}),
		counts: map[alert.Kind]int{alert.ViewersFailing: 0, alert.ViewersLimited: 0},
	}
	g.set(nil)
	return g
}

func (g alertGauges) set(current []Alert) {
	g.all.Set(float64(len(current)))
	for kind := range g.counts {
		g.counts[kind] = 0
	}
	for _, a := range current {
		g.counts[a.Kind]++
	}
	for kind, n := range g.counts {
		g.byKind.WithLabelValues(string(kind)).Set(float64(n))
	}
}

// listAlerts lists the alerts of the edge, then those of origins, then those of streams.
func (s *Server) listAlerts(r *http.Request) (ListPage[Alert], error) {
	return pageOf(r, s.states.Alerts.List(), func(a Alert) string {
		return string(appendNatural(nil, a.Path)) + a.Query + "\x00" + a.Origin + "\x00" + a.Message + a.Push
	})
}

// healthAlerts returns the failures of origins and streams, and what keeps a component from being ready.
func (s *Server) healthAlerts() []Alert {
	all := append(s.originAlerts(), s.streamAlerts()...)
	return append(all, edgeAlerts(s.cfg.Admin.Alerts(), len(all) > 0)...)
}

// edgeAlerts returns the alerts of the components, with one for each common cause. An edge that is still empty has no
// problem, and a stream without its source has its own alert once it fails. hasDetails says that origins or streams
// have alerts of their own, which explain an outage.
func edgeAlerts(components []Alert, hasDetails bool) (all []Alert) {
	isOmitted := map[alert.Cause]bool{alert.NoInputs: true, alert.SourceAway: true, alert.Outage: hasDetails}
	for _, a := range components {
		if a.Cause == 0 || !isOmitted[a.Cause] {
			all = append(all, a)
		}
		isOmitted[a.Cause] = true
	}
	return all
}

func (s *Server) originAlerts() (all []Alert) {
	for _, o := range s.cfg.Balancer.Servers() {
		a := Alert{Kind: alert.OriginDown, Origin: o.Name, Since: o.Since}
		switch {
		case o.InMaintenance:
			continue
		case o.Trouble != "":
			a.Kind, a.Message, a.Since = alert.BucketRejects, o.Trouble, o.Worse
		case o.State == "down", o.State == "ejected":
			a.Message = strings.TrimSuffix(o.State+": "+o.Reason, ": ")
			a.HasOwnEvent = true
		case o.Word == "unwell":
			a.Message = "its agent reports it as unhealthy"
		default:
			continue
		}
		all = append(all, a)
	}
	return all
}

func (s *Server) streamAlerts() (all []Alert) {
	streams, byCause := map[stream.Key]stream.ActiveStream{}, map[failureCause][]Alert{}
	for path, status := range s.states.Active() {
		streams[stream.Key{Path: path}] = stream.ActiveStream{Status: status}
	}
	for _, r := range s.running() {
		streams[r.Key] = r
	}
	hasFailed := func(path string) bool { return streams[stream.Key{Path: path}].Status.State == stream.Failed }
	add := func(k stream.Key, status stream.Status, problem string) {
		a := Alert{Kind: alert.MediaProblem, Path: k.Path, Query: k.Query, Message: problem}
		if status.State == stream.Failed {
			if !s.attributeFailure(&a, hasFailed) {
				return
			}
			a.Message, a.Error, a.Since = cmp.Or(status.Reason.Description(), "failed"), status.LastError, status.Since
			a.Kind, a.HasOwnEvent = alert.StreamFailed, true
			if cause, ok := s.causeOf(k.Path, status.Reason); ok {
				byCause[cause] = append(byCause[cause], a)
				return
			}
		}
		if a.Message != "" {
			all = append(all, a)
		}
	}
	for k, r := range streams {
		add(k, r.Status, r.Problem)
	}
	for cause, alerts := range byCause {
		all = append(all, mergeAlerts(cause.server, alerts))
	}
	return all
}

// maxSeparateAlerts is how many streams get an alert each if their viewers suffer for one reason.
const maxSeparateAlerts = 3

// viewerAlerts returns the alerts on what viewers get. A stream's own failure or media problem already explains why its
// viewers fail.
func (s *Server) viewerAlerts() (all []Alert) {
	byReason, explained := map[string][]Alert{}, sync.OnceValue(s.troubledStreams)
	for _, a := range s.viewerSymptoms(s.proxiedStreams(), func(path string) bool { return explained()[path] }) {
		byReason[a.Reason] = append(byReason[a.Reason], a)
	}
	for _, alerts := range byReason {
		if len(alerts) > maxSeparateAlerts {
			alerts = []Alert{mergeAlerts("", alerts)}
		}
		all = append(all, alerts...)
	}
	return all
}

// viewerSymptoms adds the frozen streams to the alerts of the recorder, which sees their requests succeed.
func (s *Server) viewerSymptoms(proxied map[string]proxiedStream, isExplained func(path string) bool) []Alert {
	all := s.cfg.Outcomes.ViewerAlerts(isExplained)
	for path, p := range proxied {
		isListed := func(a Alert) bool { return a.Path == path && a.Kind == alert.ViewersFailing }
		if p.isFrozen() && !isExplained(path) && !slices.ContainsFunc(all, isListed) {
			all = append(all, Alert{
				Kind: alert.ViewersFailing, Path: path, Reason: "frozen", Since: p.FrozenSince, NeedsLog: true,
				Message: "viewers fail: the playlist has stopped advancing; the event may have ended, or else check " +
					"the encoder, and the origin's disk",
			})
		}
	}
	return all
}

// troubledStreams returns the paths that streamAlerts covers.
func (s *Server) troubledStreams() map[string]bool {
	paths := map[string]bool{}
	for path, status := range s.states.Active() {
		paths[path] = status.State == stream.Failed
	}
	for _, r := range s.running() {
		if r.Status.State == stream.Failed || r.Problem != "" {
			paths[r.Path] = true
		}
	}
	return paths
}

// reasonViewersFail is the reason of a stream that has failed only by what its viewers get.
const reasonViewersFail stream.FailureReason = "viewers_fail"

// failingStreams returns the status of the streams whose viewers fail, by path.
func (s *Server) failingStreams(proxied map[string]proxiedStream) map[string]stream.Status {
	all := map[string]stream.Status{}
	for _, a := range s.viewerSymptoms(proxied, func(string) bool { return false }) {
		if a.Kind == alert.ViewersFailing && a.Path != "" {
			all[a.Path] = stream.Status{
				State: stream.Failed, Reason: reasonViewersFail, Since: a.Since,
				LastError: a.Message, LastErrorAt: a.Since,
			}
		}
	}
	return all
}

// attributeFailure gives a ladder that has failed as a whole one alert, with the cause of its first failed member. It
// reports whether a, the alert of a failed stream, is to be listed.
func (s *Server) attributeFailure(a *Alert, hasFailed func(path string) bool) bool {
	ladder, members := s.ladderOf(a.Path)
	failed := slices.DeleteFunc(slices.Clone(members), func(m string) bool { return !hasFailed(m) })
	switch {
	case len(failed) == 0:
	case len(failed) == len(members) || hasFailed(ladder):
		isCause := a.Path == failed[0] && a.Query == ""
		a.Path = ladder
		return isCause
	case a.Path != ladder:
		a.Ladder = ladder
	}
	return true
}

// maxAlertPaths limits Alert.Paths.
const maxAlertPaths = 100

// A failureCause is what the failed streams of one alert have in common.
type failureCause struct {
	server, username string
	reason           stream.FailureReason
}

// causeOf returns the cause of a failure, if it lies with the source's server and not with the one stream.
func (s *Server) causeOf(path string, reason stream.FailureReason) (c failureCause, ok bool) {
	target := s.cfg.Balancer.SourceTarget(path)
	e := redact(source.Parse(target).Endpoint)
	if target == "" || e.Server == "file://" {
		return c, false
	}
	switch reason {
	case stream.Unreachable, stream.Refused:
		return failureCause{e.Server, "", reason}, true
	case stream.AuthFailed:
		return failureCause{e.Server, e.Username, reason}, true
	default:
		return c, false
	}
}

// mergeAlerts returns one alert for the streams that have failed for one cause. It is that of the first path, and has
// the time of the earliest failure.
func mergeAlerts(server string, alerts []Alert) Alert {
	slices.SortStableFunc(alerts, func(a, b Alert) int { return cmp.Compare(a.Path, b.Path) })
	merged := alerts[0]
	if len(alerts) == 1 {
		return merged
	}
	merged.Server, merged.Streams = server, len(alerts)
	merged.Since = slices.MinFunc(alerts, func(a, b Alert) int { return a.Since.Compare(b.Since) }).Since
	for _, a := range alerts[:min(len(alerts), maxAlertPaths)] {
		merged.Paths = append(merged.Paths, a.Path)
	}
	return merged
}
