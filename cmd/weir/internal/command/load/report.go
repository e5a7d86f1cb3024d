package load

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A Report is the result of a load test. Latencies are in milliseconds since the viewer started.
type Report struct {
	Seconds float64     `json:"seconds"`
	Viewers int         `json:"viewers"` // requested
	Opened  int         `json:"opened"`  // ready to receive media
	Alive   int         `json:"alive"`   // at the end
	Failed  int         `json:"failed"`  // neither alive nor deliberately stalled
	Stalled int         `json:"stalled,omitempty"`
	Reasons errorCounts `json:"reasons,omitempty"` // of the failed viewers

	Bytes        uint64  `json:"bytes"`
	MbitPerS     float64 `json:"mbit_per_s"`     // total; for RTSP, in the second half of the test
	MbitMin      float64 `json:"mbit_per_s_min"` // per viewer that is alive
	MbitMedian   float64 `json:"mbit_per_s_median"`
	isWHEP       bool
	isSecondHalf bool // rates cover only the second half

	*rtspReport
	*httpReport
}

type rtspReport struct {
	Packets    uint64     `json:"packets"`
	Lost       uint64     `json:"lost"`
	Reordered  uint64     `json:"reordered"`
	PlayMs     *quantiles `json:"play_ms"` // null if no viewer reached the milestone
	PacketMs   *quantiles `json:"first_packet_ms"`
	KeyFrameMs *quantiles `json:"first_key_frame_ms"`
}

type httpReport struct {
	Requests     uint64      `json:"requests"`
	Errors       int         `json:"errors"`
	ErrorReasons errorCounts `json:"error_reasons,omitempty"`
	Segments     uint64      `json:"segments"`
	Parts        uint64      `json:"parts,omitempty"` // LL-HLS parts
	Missed       uint64      `json:"missed"`          // segments that left the playlist before they were fetched
	Stalls       int         `json:"stalls"`          // segments or parts that arrived too late to play
	StalledS     float64     `json:"stalled_seconds"`
	RequestMs    *quantiles  `json:"request_ms"` // from the request to the last byte
	PlaylistMs   *quantiles  `json:"first_playlist_ms"`
	ByteMs       *quantiles  `json:"first_byte_ms"`
	SegmentMs    *quantiles  `json:"first_segment_ms"`
}

// quantiles holds the median, 99th percentile and maximum of a set of durations, in milliseconds.
type quantiles struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

// quantilesOf sorts d and returns its quantiles, or nil if d is empty.
func quantilesOf(d []time.Duration) *quantiles {
	if len(d) == 0 {
		return nil
	}
	slices.Sort(d)
	return &quantiles{milliseconds(percentile(d, 0.5)), milliseconds(percentile(d, 0.99)), milliseconds(d[len(d)-1])}
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// percentile returns the p-quantile of sorted values by the nearest-rank method.
func percentile[T cmp.Ordered](values []T, p float64) T {
	return values[max(int(math.Ceil(p*float64(len(values))))-1, 0)]
}

// report summarizes the test so far.
func (l *Load) report() *Report {
	now := time.Now()
	rep := &Report{
		Seconds: rounded(now.Sub(l.start).Seconds()), Viewers: l.viewers, Reasons: errorCounts{},
		isSecondHalf: !l.halfTime.IsZero(),
	}
	var s aggregateStats
	var alive []float64 // Mbit/s
	for i, c := range l.clients {
		seen := c.stats()
		opened, bytes := c.progress()
		if opened {
			rep.Opened++
		}
		rep.Bytes += bytes
		rate := l.rate(i, bytes, now)
		rep.MbitPerS += rate
		s.add(&seen)
		switch reason := l.failureReason(i, opened, bytes, now); {
		case seen.stalled:
			rep.Stalled++
		case reason != "":
			rep.Failed++
			rep.Reasons = rep.Reasons.with(reason, 1)
		default:
			rep.Alive++
			alive = append(alive, rate)
		}
	}
	if slices.Sort(alive); len(alive) > 0 {
		rep.MbitMin, rep.MbitMedian = rounded(alive[0]), rounded(percentile(alive, 0.5))
	}
	rep.MbitPerS = rounded(rep.MbitPerS)
	rep.rtspReport, rep.httpReport = s.reports(l.isRTP())
	rep.isWHEP = l.isWHEP()
	return rep
}

// rate returns viewer i's bit rate in Mbit/s. It measures over the second half of the test if that has begun, and
// otherwise from the viewer's start.
func (l *Load) rate(i int, bytes uint64, now time.Time) float64 {
	if !l.halfTime.IsZero() {
		return megabits(bytes-l.bytesAtHalf[i], now.Sub(l.halfTime))
	}
	return megabits(bytes, now.Sub(l.start.Add(time.Duration(i)*l.arrivalInterval)))
}

func rounded(x float64) float64 { return math.Round(x*1000) / 1000 }

// failureReason returns why viewer i counts as failed, or "" if it is alive.
func (l *Load) failureReason(i int, opened bool, bytes uint64, now time.Time) string {
	l.mu.Lock()
	err, ended := l.ended[i]
	l.mu.Unlock()
	switch {
	case ended:
		return errorReason(err, l.url)
	case !opened:
		return "the test ended before the viewer connected"
	case !l.halfTime.IsZero() && bytes == l.bytesAtHalf[i] && now.Sub(l.halfTime) >= idleTimeout:
		return "no data in the second half"
	}
	return ""
}

// aggregateStats sums the statistics of all viewers.
type aggregateStats struct {
	clientStats
	milestoneSamples [numMilestones][]time.Duration
}

func (s *aggregateStats) add(v *clientStats) {
	for i, d := range v.milestones {
		if d > 0 {
			s.milestoneSamples[i] = append(s.milestoneSamples[i], d)
		}
	}
	s.latencies = append(s.latencies, v.latencies...)
	s.requests += v.requests
	s.segments += v.segments
	s.parts += v.parts
	s.missed += v.missed
	s.stalls += v.stalls
	s.stallTime += v.stallTime
	for reason, n := range v.errors {
		s.errors = s.errors.with(reason, n)
	}
	if v.stalled { // its packet loss is deliberate
		return
	}
	s.packets += v.packets
	s.lost += v.lost
	s.reordered += v.reordered
}

// reports returns the RTSP section of the report if rtsp is true, and the HTTP section otherwise. The other result is
// nil.
func (s *aggregateStats) reports(rtsp bool) (*rtspReport, *httpReport) {
	responded, first, whole := quantilesOf(s.milestoneSamples[milestoneResponse]),
		quantilesOf(s.milestoneSamples[milestoneFirstData]), quantilesOf(s.milestoneSamples[milestonePlayable])
	if rtsp {
		return &rtspReport{s.packets, s.lost, s.reordered, responded, first, whole}, nil
	}
	return nil, &httpReport{Requests: s.requests, Errors: s.errors.total(), ErrorReasons: s.errors,
		Segments: s.segments, Parts: s.parts,
		Missed: s.missed, Stalls: s.stalls, StalledS: rounded(s.stallTime.Seconds()),
		RequestMs: quantilesOf(s.latencies), PlaylistMs: responded, ByteMs: first, SegmentMs: whole}
}

// Err returns an error if any viewer failed.
func (r *Report) Err() error {
	if r.Failed == 0 {
		return nil
	}
	if r.Viewers == 1 {
		return errors.New("1 of 1 viewer failed")
	}
	return fmt.Errorf("%d of %d viewers failed", r.Failed, r.Viewers)
}

const (
	// maxReasons is how many distinct error messages are counted separately.
	maxReasons = 20
	// maxReason limits an error message, in bytes.
	maxReason    = 200
	otherReasons = "other reasons"
)

// errorCounts counts failures by message.
type errorCounts map[string]int

// with adds n failures with the message reason, and returns the map. It allocates the map if c is nil.
func (c errorCounts) with(reason string, n int) errorCounts {
	if c == nil {
		c = errorCounts{}
	}
	if _, ok := c[reason]; !ok && len(c) >= maxReasons {
		reason = otherReasons
	}
	c[reason] += n
	return c
}

func (c errorCounts) total() (n int) {
	for _, count := range c {
		n += count
	}
	return n
}

// errorReason returns err's message without ports and the URL, so that equal failures of different viewers count
// together.
func errorReason(err error, of *url.URL) string {
	s := err.Error()
	if op, ok := errors.AsType[*net.OpError](err); ok {
		what := op.Op + ": "
		s = strings.Replace(s, op.Error(), what+strings.TrimPrefix(op.Err.Error(), what), 1)
	}
	s = strings.TrimPrefix(s, "play "+proxy.Redact(of)+": ")
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		s += " (-insecure skips this check)"
	}
	return strings.ToValidUTF8(s[:min(len(s), maxReason)], "")
}
