package edgetest

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

// A Watcher is a running RTSP viewer that records what it receives. It is safe for concurrent use.
type Watcher struct {
	*Viewer
	stop context.CancelFunc
	done chan error // receives the result of Run

	mu      sync.Mutex
	packets [][]Packet // by track
	reports [][]byte
}

// Viewer is the RTSP client of a Watcher. The alias gives the embedded field its name.
type Viewer = rtspclient.Client

// A Packet is the recorded summary of an RTP packet.
type Packet struct {
	Seq    uint16
	Stamp  uint32
	SSRC   uint32
	Marker bool
	At     time.Time // arrival time
	Head   []byte    // the first 64 bytes of the payload
}

// Watch starts a viewer that runs until the test ends or Leave is called.
func Watch(t testing.TB, url, transport string) *Watcher {
	t.Helper()
	w, err := Open(rtspclient.Options{URL: url, Transport: transport})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Leave)
	return w
}

// Open starts a viewer that runs until Leave is called. The callbacks in opt are still called.
func Open(opt rtspclient.Options) (*Watcher, error) {
	w := &Watcher{done: make(chan error, 1)}
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	onPacket, onRTCP := opt.OnPacket, opt.OnRTCP
	opt.OnPacket = func(track int, p []byte) {
		w.record(track, p)
		if onPacket != nil {
			onPacket(track, p)
		}
	}
	opt.OnRTCP = func(track int, p []byte) {
		w.mu.Lock()
		w.reports = append(w.reports, bytes.Clone(p))
		w.mu.Unlock()
		if onRTCP != nil {
			onRTCP(track, p)
		}
	}
	if opt.Timeout == 0 {
		opt.Timeout = proxytest.Timeout
	}
	var err error
	if w.Viewer, err = rtspclient.Open(ctx, opt); err != nil {
		stop()
		return nil, err
	}
	go func() { w.done <- w.Run(ctx) }()
	return w, nil
}

func (w *Watcher) record(track int, p []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.packets) <= track {
		w.packets = append(w.packets, nil)
	}
	payload := rtp.Payload(p)
	w.packets[track] = append(w.packets[track], Packet{Seq: rtp.Seq(p), Stamp: rtp.Timestamp(p), SSRC: rtp.SSRC(p),
		Marker: p[1]&0x80 != 0,
		At:     time.Now(), Head: bytes.Clone(payload[:min(len(payload), 64)])})
}

// Leave stops the viewer and waits for it.
func (w *Watcher) Leave() {
	w.stop()
	w.done <- <-w.done
}

// Err returns the error with which the viewer ended, or nil while it runs.
func (w *Watcher) Err() error {
	select {
	case err := <-w.done:
		w.done <- err
		return err
	default:
		return nil
	}
}

// Received returns the packets received on a track.
func (w *Watcher) Received(track int) []Packet {
	w.mu.Lock()
	defer w.mu.Unlock()
	if track >= len(w.packets) {
		return nil
	}
	return append([]Packet(nil), w.packets[track]...)
}

// Reports returns the received RTCP packets.
func (w *Watcher) Reports() [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([][]byte(nil), w.reports...)
}

// WaitForPackets waits until each watcher has received n more packets on a track.
func WaitForPackets(t testing.TB, ws []*Watcher, track, n int) {
	t.Helper()
	want := make([]int, len(ws))
	for i, w := range ws {
		want[i] = len(w.Received(track)) + n
	}
	for i, w := range ws {
		proxytest.WaitFor(t, fmt.Sprintf("%d more packets on track %d", n, track),
			func() bool { return len(w.Received(track)) >= want[i] })
	}
}
