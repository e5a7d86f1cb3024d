package harness

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// A Viewer is an RTSP client on a Host that measures gaps and timestamp errors.
type Viewer struct {
	h             *Host
	URL           string
	transport     string // "tcp" or "udp"
	mu            sync.Mutex
	err           error
	ended         bool
	packets       MaxIntervalMeter // gaps on any track
	video         MaxIntervalMeter // gaps on the video track
	frames        int              // video frames received
	brokenGOPs    int              // times that video resumed without a keyframe
	backwardSteps int              // times that a timestamp went backwards
	reports       [8]senderReport
	reportStep    time.Duration // largest disagreement between two consecutive sender reports
	timestamps    [8]uint32
	started       [8]bool
}

// MaxFrameGap is the longest gap between video packets that does not count as an interruption.
const MaxFrameGap = 300 * time.Millisecond

// A MaxIntervalMeter measures the longest time between two events.
type MaxIntervalMeter struct {
	Last time.Time
	Gap  time.Duration
}

// Record notes an event at the time now.
func (m *MaxIntervalMeter) Record(now time.Time) {
	if d := now.Sub(m.Last); !m.Last.IsZero() {
		m.Gap = max(m.Gap, d)
	}
	m.Last = now
}

// longest returns the longest gap, counting the one in progress.
func (m *MaxIntervalMeter) longest() time.Duration { return max(m.Gap, time.Since(m.Last)) }

// Watch starts n RTSP viewers over TCP that run until the test ends, and waits until each receives media.
func (h *Host) Watch(url string, n int) (all []*Viewer) { return h.WatchOver("tcp", url, n) }

// WatchOver is like Watch with the transport "tcp" or "udp".
func (h *Host) WatchOver(transport, url string, n int) (all []*Viewer) {
	t := h.LAN.T
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	for range n {
		w := &Viewer{h: h, URL: url, transport: transport}
		all = append(all, w)
		wg.Go(func() { w.run(ctx) })
	}
	for _, w := range all {
		proxytest.WaitFor(t, h.Name+" to receive "+url, func() bool { return w.hasPackets() || w.failed() != nil })
		if err := w.failed(); err != nil {
			t.Fatalf("%s on %s: %v", url, h.Name, err)
		}
	}
	return all
}

func (viewer *Viewer) run(ctx context.Context) {
	v, err := viewer.h.OpenViewer(ctx, rtspclient.Options{
		URL: viewer.URL, Transport: viewer.transport, OnPacket: viewer.packet, OnRTCP: viewer.report,
	})
	if err == nil {
		err = v.Run(ctx)
	}
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	if ctx.Err() == nil {
		viewer.ended = true
		viewer.err = fmt.Errorf("ended: %w", err)
	}
}

// OpenViewer opens an RTSP client whose sockets are in the host's namespace.
func (h *Host) OpenViewer(ctx context.Context, opt rtspclient.Options) (v *rtspclient.Client, err error) {
	opt.Dial, opt.Timeout = (&net.Dialer{}).DialContext, proxytest.Timeout
	h.Run(func() { v, err = rtspclient.Open(ctx, opt) }) // Open creates all the sockets
	return v, err
}

func (viewer *Viewer) packet(track int, pkt []byte) {
	now := time.Now()
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	viewer.packets.Record(now)
	ts := rtp.Timestamp(pkt)
	if track == 0 {
		isKeyframe := rtp.H264.IsKey(rtp.Payload(pkt)) || rtp.H264.IsFramePrefix(rtp.Payload(pkt))
		step := rtp.Duration(int64(int32(ts-viewer.timestamps[0])), 90000) // a frame that is only late breaks no GOP
		if viewer.started[0] && step > MaxFrameGap && !isKeyframe {
			viewer.brokenGOPs++
		}
		viewer.video.Record(now)
		if pkt[1]&0x80 != 0 { // the marker bit ends a frame
			viewer.frames++
		}
	}
	if viewer.started[track] && int32(ts-viewer.timestamps[track]) < 0 {
		viewer.backwardSteps++
	}
	viewer.started[track], viewer.timestamps[track] = true, ts
}

// A senderReport maps a track's RTP timestamp to wall-clock time (RFC 3550 §6.4.1).
type senderReport struct {
	ntp       time.Duration // since the start of the NTP era
	timestamp uint32
}

func (viewer *Viewer) report(track int, pkt []byte) {
	if len(pkt) < 20 || pkt[1] != 200 {
		return
	}
	now := senderReport{timestamp: binary.BigEndian.Uint32(pkt[16:])}
	now.ntp = time.Duration(binary.BigEndian.Uint32(pkt[8:]))*time.Second +
		time.Duration(uint64(binary.BigEndian.Uint32(pkt[12:]))*uint64(time.Second)>>32)
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	if before := viewer.reports[track]; before.ntp != 0 {
		clock := []time.Duration{90000, 48000}[track] // the clip's clock rates
		d := now.ntp - before.ntp - time.Duration(int32(now.timestamp-before.timestamp))*time.Second/clock
		viewer.reportStep = max(viewer.reportStep, d.Abs())
	}
	viewer.reports[track] = now
}

func (viewer *Viewer) hasPackets() bool {
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	return !viewer.packets.Last.IsZero()
}

func (viewer *Viewer) failed() error {
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	return viewer.err
}

// ResetGaps discards the gaps measured so far.
func (viewer *Viewer) ResetGaps() {
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	viewer.packets.Gap, viewer.video.Gap = 0, 0
}

// LongestGap returns the viewers' longest gap since ResetGaps. It fails the test if a viewer was disconnected or saw a
// timestamp go backwards.
func LongestGap(t testing.TB, all []*Viewer) (longest time.Duration) {
	t.Helper()
	for _, w := range all {
		w.mu.Lock()
		if w.ended || w.backwardSteps > 0 {
			t.Errorf("viewer on %s of %s: %v; timestamps went backwards %d times", w.h.Name, w.URL, w.err,
				w.backwardSteps)
		}
		longest = max(longest, w.packets.longest())
		w.mu.Unlock()
	}
	return longest
}

// WaitForVideo waits until every viewer has received another second of video or was disconnected. LongestGap reports
// disconnects.
func WaitForVideo(t testing.TB, when string, all []*Viewer) {
	t.Helper()
	frames := func(w *Viewer) (shown int, ended bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.frames, w.ended
	}
	before := map[*Viewer]int{}
	for _, w := range all {
		before[w], _ = frames(w)
	}
	for _, w := range all {
		proxytest.WaitFor(t, w.h.Name+" to receive more of "+w.URL+" "+when, func() bool {
			now, ended := frames(w)
			return now >= before[w]+25 || ended
		})
	}
}

// StartOrigin runs an RTSP origin in the test process, listening in the host's namespace, so that the test can read its
// counters.
func (h *Host) StartOrigin() *origintest.Origin {
	t := h.LAN.T
	t.Helper()
	var o *origintest.Origin
	var err error
	h.Run(func() { o, err = origintest.New(origintest.Options{Addr: h.Addr + ":554"}) })
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- o.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return o
}

// A SlowFileOrigin serves one 128 KiB file over half a second.
type SlowFileOrigin struct {
	Requests atomic.Int64 // without checks
	Body     string
}

// StartFileOrigin runs a SlowFileOrigin on the host's port 80.
func (h *Host) StartFileOrigin() *SlowFileOrigin {
	t := h.LAN.T
	t.Helper()
	f := &SlowFileOrigin{Body: strings.Repeat("0123456789abcdef", 1<<13)}
	var l net.Listener
	var err error
	h.Run(func() { l, err = net.Listen("tcp", h.Addr+":80") })
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: f}
	go srv.Serve(l) //nolint:errcheck // returns after Close
	t.Cleanup(func() { srv.Close() })
	return f
}

// ServeHTTP implements [http.Handler].
func (f *SlowFileOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !IsCheck(r) {
		f.Requests.Add(1)
	}
	w.Header().Set("Cache-Control", "max-age=600")
	w.Header().Set("Content-Length", fmt.Sprint(len(f.Body)))
	w.Header().Set("Content-Type", "video/mp2t")
	for i := range 8 {
		n := len(f.Body) / 8
		io.WriteString(w, f.Body[i*n:(i+1)*n]) //nolint:errcheck // the client may have gone
		w.(http.Flusher).Flush()
		<-time.After(60 * time.Millisecond)
	}
}

// GOPDuration is one GOP of the test clip plus one frame.
const GOPDuration = 1040 * time.Millisecond

// playbackStats holds the gaps and errors that a Viewer has seen since the last call of TakeStats.
type playbackStats struct {
	PacketGap, VideoGap time.Duration // the longest gap on any track, and on video
	BrokenGOPs          int           // times that video resumed without a keyframe
	ReportStep          time.Duration // the largest disagreement between two RTCP sender reports
	Err                 error         // the session ended, or timestamps went backwards
}

// TakeStats returns the statistics and resets them.
func (viewer *Viewer) TakeStats() playbackStats {
	viewer.mu.Lock()
	defer viewer.mu.Unlock()
	s := playbackStats{viewer.packets.longest(), viewer.video.longest(), viewer.brokenGOPs, viewer.reportStep, nil}
	viewer.packets.Gap, viewer.video.Gap, viewer.brokenGOPs, viewer.reportStep = 0, 0, 0, 0
	if viewer.ended || viewer.backwardSteps > 0 {
		s.Err = fmt.Errorf("%v; timestamps went backwards %d times", viewer.err, viewer.backwardSteps)
	}
	return s
}
