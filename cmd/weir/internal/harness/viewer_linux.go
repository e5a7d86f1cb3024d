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
	"weir/proxy/viewer"
)

// A watcher is a viewer of one stream who notes what a person would notice.
type Watcher struct {
	h      *Host
	Url    string
	by     string // the transport, "" for TCP
	mu     sync.Mutex
	err    error
	ended  bool
	any    Pause // of packets
	film   Pause // of packets of the first track
	shown  int   // pictures
	broken int   // times that the first track went on with something other than a key frame
	back   int   // time stamps that went back
	told   [8]senderReport
	step   time.Duration // the most by which a report's time differed from what the one before made of it
	stamps [8]uint32
	begun  [8]bool
}

// lull is how long a stream of pictures is not silent.
const Lull = 300 * time.Millisecond

// A pause is the longest time in which something did not come.
type Pause struct {
	Last time.Time
	Gap  time.Duration
}

func (p *Pause) Note(now time.Time) {
	if d := now.Sub(p.Last); !p.Last.IsZero() {
		p.Gap = max(p.Gap, d)
	}
	p.Last = now
}

// longest counts the pause that has not ended.
func (p *Pause) longest() time.Duration { return max(p.Gap, time.Since(p.Last)) }

// watch lets n viewers on a host watch over TCP until the test ends, and waits until
// they see something.
func (h *Host) Watch(url string, n int) (all []*Watcher) { return h.WatchBy("tcp", url, n) }

// watchBy does so over "tcp" or "udp".
func (h *Host) WatchBy(transport, url string, n int) (all []*Watcher) {
	t := h.Lan.T
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	for range n {
		w := &Watcher{h: h, Url: url, by: transport}
		all = append(all, w)
		wg.Go(func() { w.run(ctx) })
	}
	for _, w := range all {
		proxytest.WaitFor(t, h.Name+" sees pictures of "+url, func() bool { return w.seen() || w.failed() != nil })
		if err := w.failed(); err != nil {
			t.Fatalf("%s on %s: %v", url, h.Name, err)
		}
	}
	return all
}

func (w *Watcher) run(ctx context.Context) {
	v, err := w.h.Open(ctx, viewer.Options{URL: w.Url, Transport: w.by, OnPacket: w.packet, OnRTCP: w.report})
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

// open is viewer.Open on a host.
func (h *Host) Open(ctx context.Context, opt viewer.Options) (v *viewer.Viewer, err error) {
	opt.Dial, opt.Timeout = (&net.Dialer{}).DialContext, proxytest.Timeout
	h.In(func() { v, err = viewer.Open(ctx, opt) }) // its sockets are made while it opens
	return v, err
}

func (w *Watcher) packet(track int, pkt []byte) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.any.Note(now)
	if track == 0 {
		begins := rtp.H264.IsKey(rtp.Payload(pkt)) || rtp.H264.Precedes(rtp.Payload(pkt))
		if !w.film.Last.IsZero() && now.Sub(w.film.Last) > Lull && !begins {
			w.broken++
		}
		w.film.Note(now)
		if pkt[1]&0x80 != 0 { // the last packet of a picture
			w.shown++
		}
	}
	ts := rtp.Timestamp(pkt)
	if w.begun[track] && int32(ts-w.stamps[track]) < 0 {
		w.back++
	}
	w.begun[track], w.stamps[track] = true, ts
}

// A senderReport relates a track's time stamps to the time of day (RFC 3550 §6.4.1).
type senderReport struct {
	ntp   time.Duration // since the begin of its era
	stamp uint32
}

func (w *Watcher) report(track int, pkt []byte) {
	if len(pkt) < 20 || pkt[1] != 200 {
		return
	}
	now := senderReport{stamp: binary.BigEndian.Uint32(pkt[16:])}
	now.ntp = time.Duration(binary.BigEndian.Uint32(pkt[8:]))*time.Second + time.Duration(uint64(binary.BigEndian.Uint32(pkt[12:]))*uint64(time.Second)>>32)
	w.mu.Lock()
	defer w.mu.Unlock()
	if before := w.told[track]; before.ntp != 0 {
		clock := []time.Duration{90000, 48000}[track] // the clip's
		d := now.ntp - before.ntp - time.Duration(int32(now.stamp-before.stamp))*time.Second/clock
		w.step = max(w.step, d.Abs())
	}
	w.told[track] = now
}

func (w *Watcher) seen() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.any.Last.IsZero()
}

func (w *Watcher) failed() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// forget begins to look for gaps anew.
func (w *Watcher) Forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.any.Gap, w.film.Gap = 0, 0
}

// content reports what viewers noticed since forget: the longest gap of all. It fails
// the test for those who were let go or saw time go back.
func Content(t testing.TB, all []*Watcher) (longest time.Duration) {
	t.Helper()
	for _, w := range all {
		w.mu.Lock()
		if w.ended || w.back > 0 {
			t.Errorf("viewer on %s of %s: %v; time went back %d times", w.h.Name, w.Url, w.err, w.back)
		}
		longest = max(longest, w.any.longest())
		w.mu.Unlock()
	}
	return longest
}

// goOn waits until all have seen another second of pictures, or are cut: content tells.
func GoOn(t testing.TB, when string, all []*Watcher) {
	t.Helper()
	pictures := func(w *Watcher) (shown int, ended bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.shown, w.ended
	}
	before := map[*Watcher]int{}
	for _, w := range all {
		before[w], _ = pictures(w)
	}
	for _, w := range all {
		proxytest.WaitFor(t, w.h.Name+" sees more of "+w.Url+" "+when, func() bool {
			now, ended := pictures(w)
			return now >= before[w]+25 || ended
		})
	}
}

// origin is an origin in this process, on a host's sockets: it counts.
func (h *Host) Origin() *origintest.Origin {
	t := h.Lan.T
	t.Helper()
	var o *origintest.Origin
	var err error
	h.In(func() { o, err = origintest.New(origintest.Options{Addr: h.Addr + ":554"}) })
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
type Files struct {
	Asked atomic.Int64
	Body  string
}

// files serves on a host's port 80.
func (h *Host) Files() *Files {
	t := h.Lan.T
	t.Helper()
	f := &Files{Body: strings.Repeat("0123456789abcdef", 1<<13)}
	var l net.Listener
	var err error
	h.In(func() { l, err = net.Listen("tcp", h.Addr+":80") })
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: f}
	go srv.Serve(l) //nolint:errcheck // ends with Close
	t.Cleanup(func() { srv.Close() })
	return f
}

func (f *Files) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	f.Asked.Add(1)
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
const GopTime = 1040 * time.Millisecond

// playbackStats is what a watcher has noticed since the statistics were last taken.
type playbackStats struct {
	PacketGap, VideoGap time.Duration // the longest
	BrokenGOPs          int           // times that video resumed without a keyframe
	ReportStep          time.Duration // the largest disagreement between two RTCP sender reports
	Err                 error         // the session ended, or timestamps went backwards
}

// takeStats returns the statistics and resets them.
func (w *Watcher) TakeStats() playbackStats {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := playbackStats{w.any.longest(), w.film.longest(), w.broken, w.step, nil}
	w.any.Gap, w.film.Gap, w.broken, w.step = 0, 0, 0, 0
	if w.ended || w.back > 0 {
		s.Err = fmt.Errorf("%v; timestamps went backwards %d times", w.err, w.back)
	}
	return s
}
