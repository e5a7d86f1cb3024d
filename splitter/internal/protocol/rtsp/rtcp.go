package rtsp

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/splitter/internal/live"
)

// RTCP receiver reports appear in the status and the metrics. They never affect delivery, since clients may report
// anything.

const (
	maxRTCPBytes      = 1500        // larger RTCP packets are ignored
	minReportInterval = time.Second // per viewer and track; more frequent reports are ignored
	maxJitter         = time.Minute // reports with more jitter are ignored
)

// A receiverReport is a viewer's last report block for one track (RFC 3550 §6.4.1).
type receiverReport struct {
	at     time.Time // zero before the first report
	loss   float64   // fraction of packets lost since the previous report
	lost   int32     // cumulative packets lost
	jitter time.Duration
	rtt    time.Duration // 0 if unknown
}

// markPlayStart records the time of a PLAY. Round-trip times are computed only from sender reports after it.
func (s *liveSession) markPlayStart(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.playStart = now
}

// Heard implements rtsp.Player.
func (s *liveSession) Heard(pkt []byte) bool {
	s.handleRTCP(pkt)
	return rtp.IsRTCP(pkt)
}

// Frame implements rtsp.ResponseWriter. Anything but a receiver report is dropped.
func (c *connWriter) Frame(f *wire.Frame) {
	if len(f.Payload) > maxRTCPBytes {
		return
	}
	c.mu.Lock()
	s := c.playing
	c.mu.Unlock()
	if s != nil {
		s.handleRTCP(f.Payload)
	}
}

func (s *liveSession) handleRTCP(pkt []byte) {
	now := time.Now()
	for r := range rtp.ReportBlocks(pkt) {
		s.handleReportBlock(r, now)
	}
}

// handleReportBlock records one report block, if it is plausible.
func (s *liveSession) handleReportBlock(r rtp.ReportBlock, now time.Time) {
	i, rate := s.feed.Flow.TrackBySSRC(r.SSRC)
	if i < 0 {
		return
	}
	h := receiverReport{at: now, loss: r.Loss, lost: r.Lost}
	h.jitter = time.Duration(float64(r.Jitter) / float64(rate) * float64(time.Second))
	if h.jitter > maxJitter || !s.storeReport(i, &h, r) {
		return
	}
	s.feed.s.metrics.observe(h)
}

// storeReport saves h as the latest RTCP receiver report of track i, with the round-trip time computed from r. It saves
// nothing and returns false if the track's previous report is less than minReportInterval older.
func (s *liveSession) storeReport(i int, h *receiverReport, r rtp.ReportBlock) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reports == nil {
		s.reports = make([]receiverReport, len(s.channels))
	}
	old := &s.reports[i]
	if h.at.Sub(old.at) < minReportInterval {
		return false
	}
	h.rtt = s.feed.Flow.RoundTrip(r, s.playStart, h.at)
	*old = *h
	return true
}

// reception summarizes the reports of all tracks, or returns nil if there are none. s.mu must be held.
func (s *liveSession) reception(now time.Time) *live.ReceptionStatus {
	var st *live.ReceptionStatus
	for _, h := range s.reports {
		if h.at.IsZero() {
			continue
		}
		if st == nil {
			st = &live.ReceptionStatus{AgeS: now.Sub(h.at).Seconds()}
		}
		st.AgeS = min(st.AgeS, now.Sub(h.at).Seconds())
		st.LossRatio = max(st.LossRatio, h.loss)
		st.Lost += int64(h.lost)
		st.JitterS = max(st.JitterS, h.jitter.Seconds())
		st.RoundTripS = max(st.RoundTripS, h.rtt.Seconds())
	}
	return st
}

// receptionMetrics aggregate the receiver reports of all viewers.
type receptionMetrics struct {
	loss, jitter, rtt prometheus.Histogram
	garbled           prometheus.Counter
}

func newReceptionMetrics(reg prometheus.Registerer) receptionMetrics {
	h := func(name, help string, buckets ...float64) prometheus.Histogram {
		return promauto.With(reg).NewHistogram(prometheus.HistogramOpts{
			Name: "weir_splitter_viewer_" + name, Help: help, Buckets: buckets,
		})
	}
	garbled := promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "weir_splitter_garbled_total", Help: "Malformed datagrams received from viewers.",
	})
	return receptionMetrics{
		garbled: garbled,
		loss: h("loss_ratio", "Fraction of packets lost, per RTCP receiver report and track.", 0, .004, .01, .02,
			.05, .1, .25, .5),
		jitter: h("jitter_seconds", "Interarrival jitter, per RTCP receiver report and track.", .0005, .001,
			.0025, .005, .01, .025, .05, .1, .25, .5, 1),
		rtt: h("rtt_seconds", "Round-trip time to viewers, from RTCP receiver reports.", .001, .0025, .005, .01,
			.025, .05, .1, .25, .5, 1, 2.5, 5),
	}
}

func (m *receptionMetrics) observe(h receiverReport) {
	m.loss.Observe(h.loss)
	m.jitter.Observe(h.jitter.Seconds())
	if h.rtt > 0 {
		m.rtt.Observe(h.rtt.Seconds())
	}
}
