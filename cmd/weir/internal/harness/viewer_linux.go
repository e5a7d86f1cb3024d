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

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
)

// A watcher is a viewer of one stream who notes what a person would notice.
type Viewer struct {
	h             *Host
	URL           string
	transport     string // the transport, "" for TCP
	mu            sync.Mutex
	err           error
	ended         bool
	packets       GapMeter // of packets
	video         GapMeter // of packets of the first track
	frames        int      // pictures
	brokenGOPs    int      // times that the first track went on with something other than a key frame
	backwardSteps int      // time stamps that went back
	reports       [8]senderReport
	reportStep    time.Duration // the most by which a report's time differed from what the one before made of it
	timestamps    [8]uint32
	started       [8]bool
}

// lull is how long a stream of pictures is not silent.
const MaxFrameGap = 300 * time.Millisecond

// A pause is the longest time in which something did not come.
type GapMeter struct {
	Last time.Time
	Gap  time.Duration
}

func (p *GapMeter) Record(now time.Time) {
	if d := now.Sub(p.Last); !p.Last.IsZero() {
		p.Gap = max(p.Gap, d)
	}
	p.Last = now
}

// longest counts the pause that has not ended.
func (p *GapMeter) longest() time.Duration { return max(p.Gap, time.Since(p.Last)) }

// watch lets n viewers on a host watch over TCP until the test ends, and waits until
// they see something.
func (h *Host) Watch(url string, n int) (all []*Viewer) { return h.WatchOver("tcp", url, n) }

// watchBy does so over "tcp" or "udp".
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
		proxytest.WaitFor(t, h.Name+" sees pictures of "+url, func() bool { return w.hasPackets() || w.failed() != nil })
		if err := w.failed(); err != nil {
			t.Fatalf("%s on %s: %v", url, h.Name, err)
		}
	}
	return all
}

func (w *Viewer) run(ctx context.Context) {
	v, err := w.h.OpenViewer(ctx, rtspclient.Options{URL: w.URL, Transport: w.transport, OnPacket: w.packet, OnRTCP: w.report})
	if err == nil {
		err = v.Run(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil {
		w.ended = true
		w.err = fmt.Errorf("ended: %w", err)
	}
}

// open is rtspclient.Open on a host.
func (h *Host) OpenViewer(ctx context.Context, opt rtspclient.Options) (v *rtspclient.Client, err error) {
	opt.Dial, opt.Timeout = (&net.Dialer{}).DialContext, proxytest.Timeout
	h.Run(func() { v, err = rtspclient.Open(ctx, opt) }) // its sockets are made while it opens
	return v, err
}

func (w *Viewer) packet(track int, pkt []byte) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.packets.Record(now)
	if track == 0 {
		isKeyframe := rtp.H264.IsKey(rtp.Payload(pkt)) || rtp.H264.IsFramePrefix(rtp.Payload(pkt))
		if !w.video.Last.IsZero() && now.Sub(w.video.Last) > MaxFrameGap && !isKeyframe {
			w.brokenGOPs++
		}
		w.video.Record(now)
		if pkt[1]&0x80 != 0 { // the last packet of a picture
			w.frames++
		}
	}
	ts := rtp.Timestamp(pkt)
	if w.started[track] && int32(ts-w.timestamps[track]) < 0 {
		w.backwardSteps++
	}
	w.started[track], w.timestamps[track] = true, ts
}

// A senderReport relates a track's time stamps to the time of day (RFC 3550 §6.4.1).
type senderReport struct {
	ntp       time.Duration // since the begin of its era
	timestamp uint32
}

func (w *Viewer) report(track int, pkt []byte) {
	if len(pkt) < 20 || pkt[1] != 200 {
		return
	}
	now := senderReport{timestamp: binary.BigEndian.Uint32(pkt[16:])}
	now.ntp = time.Duration(binary.BigEndian.Uint32(pkt[8:]))*time.Second + time.Duration(uint64(binary.BigEndian.Uint32(pkt[12:]))*uint64(time.Second)>>32)
	w.mu.Lock()
	defer w.mu.Unlock()
	if before := w.reports[track]; before.ntp != 0 {
		clock := []time.Duration{90000, 48000}[track] // the clip's
		d := now.ntp - before.ntp - time.Duration(int32(now.timestamp-before.timestamp))*time.Second/clock
		w.reportStep = max(w.reportStep, d.Abs())
	}
	w.reports[track] = now
}

func (w *Viewer) hasPackets() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.packets.Last.IsZero()
}

func (w *Viewer) failed() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// forget begins to look for gaps anew.
func (w *Viewer) ResetGaps() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.packets.Gap, w.video.Gap = 0, 0
}

// content reports what viewers noticed since forget: the longest gap of all. It fails
// the test for those who were let go or saw time go back.
func LongestGap(t testing.TB, all []*Viewer) (longest time.Duration) {
	t.Helper()
	for _, w := range all {
		w.mu.Lock()
		if w.ended || w.backwardSteps > 0 {
			t.Errorf("viewer on %s of %s: %v; time went back %d times", w.h.Name, w.URL, w.err, w.backwardSteps)
		}
		longest = max(longest, w.packets.longest())
		w.mu.Unlock()
	}
	return longest
}

// goOn waits until all have seen another second of pictures, or are cut: content tells.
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
		proxytest.WaitFor(t, w.h.Name+" sees more of "+w.URL+" "+when, func() bool {
			now, ended := frames(w)
			return now >= before[w]+25 || ended
		})
	}
}

// origin is an origin in this process, on a host's sockets: it counts.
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

// A files is an origin of one file of 128 KiB, which it sends over half a second.
type SlowFileOrigin struct {
	Requests atomic.Int64
	Body     string
}

// files serves on a host's port 80.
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
	go srv.Serve(l) //nolint:errcheck // ends with Close
	t.Cleanup(func() { srv.Close() })
	return f
}

func (f *SlowFileOrigin) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	f.Requests.Add(1)
	w.Header().Set("Cache-Control", "max-age=600")
	w.Header().Set("Content-Length", fmt.Sprint(len(f.Body)))
	w.Header().Set("Content-Type", "video/mp2t")
	for i := range 8 {
		n := len(f.Body) / 8
		io.WriteString(w, f.Body[i*n:(i+1)*n]) //nolint:errcheck // whoever has gone has gone
		w.(http.Flusher).Flush()
		<-time.After(60 * time.Millisecond)
	}
}

// gopTime is gop, and what a picture takes.
const GOPDuration = 1040 * time.Millisecond

// playbackStats is what a watcher has noticed since the statistics were last taken.
type playbackStats struct {
	PacketGap, VideoGap time.Duration // the longest
	BrokenGOPs          int           // times that video resumed without a keyframe
	ReportStep          time.Duration // the largest disagreement between two RTCP sender reports
	Err                 error         // the session ended, or timestamps went backwards
}

// takeStats returns the statistics and resets them.
func (w *Viewer) TakeStats() playbackStats {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := playbackStats{w.packets.longest(), w.video.longest(), w.brokenGOPs, w.reportStep, nil}
	w.packets.Gap, w.video.Gap, w.brokenGOPs, w.reportStep = 0, 0, 0, 0
	if w.ended || w.backwardSteps > 0 {
		s.Err = fmt.Errorf("%v; timestamps went backwards %d times", w.err, w.backwardSteps)
	}
	return s
}
