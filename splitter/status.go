package splitter

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/sdp"
)

type metrics struct {
	pulls, jumps, slow prometheus.Counter
	refused            *prometheus.CounterVec
	streams            *streams
	heardMetrics
}

func newMetrics(reg prometheus.Registerer, s *Splitter) *metrics {
	m := &metrics{
		pulls:   prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_splitter_pulls_total", Help: "Pulls that began to play, redials included."}),
		jumps:   prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_splitter_jumps_total", Help: "Times a slow viewer was moved to the newest key frame."}),
		slow:    prometheus.NewCounter(prometheus.CounterOpts{Name: "weir_splitter_slow_total", Help: "Viewers closed because they took nothing for the lag."}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "weir_splitter_refused_total", Help: "Requests refused."}, []string{"reason"}),
	}
	m.heardMetrics = newHeardMetrics(reg)
	m.streams = &streams{s: s, all: map[string]*stream{}}
	counter := func(name, help string, of *atomic.Uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(of.Load()) })
	}
	reg.MustRegister(m.pulls, m.jumps, m.slow, m.refused, m.streams,
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "weir_splitter_sent_bytes_total", Help: "Bytes of media to viewers."},
			func() float64 { return float64(m.streams.sent()) }),
		counter("weir_splitter_udp_lost_total", "Datagrams that a socket did not take.", &s.losses.Dropped),
		counter("weir_splitter_udp_too_long_total", "Packets too long for a datagram, not sent to viewers over UDP.", &s.losses.TooLong),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_splitter_past_bytes", Help: "Bytes that feeds keep for new viewers to start with."},
			func() float64 { kept, _ := s.pool.CacheStats(); return float64(kept) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "weir_splitter_past_dropped_total", Help: "Times a feed gave up what it kept for new viewers because all together had too much."},
			func() float64 { _, dropped := s.pool.CacheStats(); return float64(dropped) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_splitter_title_bytes", Help: "Bytes of films that are kept because viewers over RTSP play them."},
			func() float64 {
				if s.titles == nil {
					return 0
				}
				return float64(s.titles.PlayoutBytes())
			}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_splitter_feeds", Help: "Feeds that live."},
			func() float64 { return float64(len(s.list())) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "weir_splitter_viewers", Help: "Viewers, over RTSP and HTTP, and other edges that pull from this one. People alone are in weir_admission_viewers."},
			func() float64 { return float64(s.viewers()) }))
	return m
}

func (s *Splitter) viewers() (n int) {
	for _, f := range s.list() {
		f.mu.Lock()
		n += f.viewers()
		f.mu.Unlock()
	}
	return n + len(s.films.onNoChannel())
}

// Status is what the splitter tells about itself.
type Status struct {
	Viewers   int          `json:"viewers"`
	SentBytes uint64       `json:"sent_bytes"`
	Feeds     []FeedStatus `json:"feeds"`
	Pushes    []PushStatus `json:"pushes,omitempty"` // as -splitter.push has them
}

// FeedStatus is a feed in Status.
type FeedStatus struct {
	Path     string         `json:"path"`
	Query    string         `json:"query,omitempty"` // without the values that may be secret
	State    string         `json:"state"`           // opening, up, away, ended
	SinceS   float64        `json:"since_s"`
	Origin   string         `json:"origin,omitempty"`
	Pulls    int            `json:"pulls"` // that began to play, redials included
	Tracks   string         `json:"tracks"`
	Title    string         `json:"title,omitempty"` // what is on the air
	InBytes  uint64         `json:"in_bytes"`
	InLost   uint64         `json:"in_lost,omitempty"` // packets of the source that were missing
	Watching int            `json:"watching"`
	Group    *GroupStatus   `json:"multicast,omitempty"` // nil: nobody has it so
	Viewers  []ViewerStatus `json:"viewers"`             // at most 100: who loses most, has jumped most, is newest

	// Of stored films only, whose channels are feeds as well.
	PositionS *float64 `json:"position_s,omitempty"` // of a channel, in the film that it shows
	Saved     int      `json:"saved,omitempty"`      // upstream streams that there would be besides if each viewer had one
}

// ViewerStatus is a viewer in FeedStatus.
type ViewerStatus struct {
	Address   string  `json:"address"`
	Transport string  `json:"transport"` // tcp, udp, multicast, http
	State     string  `json:"state"`     // ready, playing, paused
	SinceS    float64 `json:"since_s"`
	SentBytes uint64  `json:"sent_bytes"`
	Jumps     uint64  `json:"jumps"`
	UserAgent string  `json:"user_agent,omitempty"`

	PositionS *float64         `json:"position_s,omitempty"` // in a film that the viewer has on demand
	Reception *ReceptionStatus `json:"reception,omitempty"`  // nil before it has said anything
}

// Status implements proxy.Part; it returns a Status.
func (s *Splitter) Status() any {
	st := Status{SentBytes: s.met.streams.sent(), Feeds: []FeedStatus{}}
	for _, f := range s.list() {
		fs := f.status()
		st.Viewers += fs.Watching
		st.Feeds = append(st.Feeds, fs)
	}
	for _, fs := range s.films.status() {
		st.Viewers += fs.Watching
		st.Feeds = append(st.Feeds, fs)
	}
	for _, p := range s.pushes {
		st.Pushes = append(st.Pushes, p.status())
	}
	slices.SortFunc(st.Feeds, func(a, b FeedStatus) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Query, b.Query)) })
	return st
}

func (f *feed) status() FeedStatus {
	f.mu.Lock()
	st := FeedStatus{Path: f.path, Query: f.shown(), State: f.source.state, SinceS: since(f.source.since), Origin: f.source.origin, Pulls: f.source.pulls,
		Watching: f.viewers(), Viewers: make([]ViewerStatus, 0, f.viewers())}
	for s := range f.sessions {
		st.Viewers = append(st.Viewers, s.status())
	}
	for w := range f.watchers {
		st.Viewers = append(st.Viewers, w.status())
	}
	f.mu.Unlock()
	st.Viewers = foremost(st.Viewers)
	if c, ok := f.pull.upstream.(filmChannel); ok {
		st.PositionS, st.Saved = position(c.Offset(time.Now())), saved(st.Watching)
	}
	select {
	case <-f.opened:
	default:
		return st // what is below is still being written
	}
	if f.err == nil {
		st.Tracks = encodings(f.sdp.Media)
		st.InBytes, st.InLost = f.flow.BytesReceived(), f.pull.lost.Load()
		st.Title = f.flow.Title()
		st.Group = f.cast.status()
	}
	return st
}

func encodings(media []sdp.Media) string {
	var all []string
	for _, m := range media {
		all = append(all, m.Encoding)
	}
	return strings.Join(all, ", ")
}

func (s *session) status() ViewerStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := ViewerStatus{Address: s.conn.RemoteAddr().String(), Transport: "tcp", State: s.state, SinceS: since(s.since),
		SentBytes: s.bytes.Load(), Jumps: s.jumps.Load(), UserAgent: s.conn.Viewer.UserAgent}
	if s.udp != nil {
		st.Transport = "udp"
	}
	if s.casts() {
		st.Transport = "multicast"
	}
	st.Reception = s.reception(time.Now())
	return st
}

func since(t time.Time) float64 { return float64(time.Since(t).Milliseconds()) / 1000 }
