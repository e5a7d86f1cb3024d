package passthrough

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/monitor/stream"
)

type relayMetrics struct {
	refused         *prometheus.CounterVec
	sent            atomic.Uint64 // media bytes sent to viewers
	lost, tooLong   atomic.Uint64 // UDP datagrams
	moves, stranded atomic.Uint64 // successful and failed migrations
	movesFailed     *prometheus.CounterVec
}

func newRelayMetrics(reg prometheus.Registerer, r *Relay) *relayMetrics {
	m := &relayMetrics{refused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "weir_passthrough_refused_total",
		Help: "RTSP requests refused by the relay."}, []string{"reason"}),
		movesFailed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "weir_passthrough_moves_failed_total",
			Help: "Failed RTSP failovers, which ended their sessions."}, []string{"reason"})}
	counter := func(name, help string, of func() uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 {
			return float64(of())
		})
	}
	gauge := func(name, help string, of func() int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			return float64(of())
		})
	}
	reg.MustRegister(m.refused, m.movesFailed,
		counter("weir_passthrough_moves_total", "Successful failovers of relayed RTSP connections.", m.moves.Load),
		counter("weir_passthrough_sent_bytes_total", "Bytes of relayed RTSP media sent to viewers.", m.sent.Load),
		counter("weir_passthrough_udp_lost_total", "UDP datagrams dropped because the socket did not accept them.",
			m.lost.Load),
		counter("weir_passthrough_udp_too_long_total", "UDP packets larger than the Ethernet MTU, which IP fragments.",
			m.tooLong.Load),
		gauge("weir_passthrough_rtsp_sessions", "RTSP sessions relayed.", func() int { return len(r.listSessions()) }),
		gauge("weir_passthrough_udp_pairs", "Pairs of UDP ports in use.", r.ports.inUse))
	return m
}

// Status is the relay's section of /status.json.
type Status struct {
	Viewers   int             `json:"viewers"`
	SentBytes uint64          `json:"sent_bytes"`
	Moves     uint64          `json:"moves"`    // successful failovers
	Stranded  uint64          `json:"stranded"` // failed failovers, which ended their sessions
	Sessions  []SessionStatus `json:"sessions"`
}

// SessionStatus describes one relayed RTSP session.
type SessionStatus struct {
	Path      string  `json:"path"`
	Origin    string  `json:"origin"`
	Address   string  `json:"address"`
	Transport string  `json:"transport"` // "tcp" or "udp"
	State     string  `json:"state"`     // "playing" or "paused"; a session before PLAY is paused
	SinceS    float64 `json:"since_s"`
	SentBytes uint64  `json:"sent_bytes"`
	UserAgent string  `json:"user_agent,omitempty"`
}

// Status implements [proxy.Part]. It returns a [Status].
func (r *Relay) Status() any {
	st := Status{
		SentBytes: r.metrics.sent.Load(), Moves: r.metrics.moves.Load(), Stranded: r.metrics.stranded.Load(),
		Sessions: []SessionStatus{},
	}
	for _, s := range r.listSessions() {
		st.Sessions = append(st.Sessions, s.status())
	}
	st.Viewers = len(st.Sessions)
	slices.SortFunc(st.Sessions, func(a, b SessionStatus) int { return cmp.Compare(b.SinceS, a.SinceS) })
	return st
}

// Declarations returns what the SDP of each relayed RTSP stream declares, by path.
func (r *Relay) Declarations() map[string]stream.Declaration {
	all := map[string]stream.Declaration{}
	for _, s := range r.listSessions() {
		path := s.conn.rc.Viewer.Path
		if all[path].Tracks == nil {
			all[path] = stream.DeclarationOfSDP(s.upstream().currentSDP())
		}
	}
	return all
}

func (s *session) status() SessionStatus {
	v := s.conn.rc.Viewer
	st := SessionStatus{Path: v.Path, Origin: s.upstream().link.Origin, Address: v.Addr.String(), Transport: "tcp",
		State:  "paused",
		SinceS: float64(time.Since(s.usage.start).Milliseconds()) / 1000, SentBytes: s.usage.bytes.Load(),
		UserAgent: v.UserAgent}
	if s.isUDP() {
		st.Transport = "udp"
	}
	if s.playing.Load() {
		st.State = "playing"
	}
	return st
}
