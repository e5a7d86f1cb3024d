package edgetest

import (
	"context"
	"strconv"
	"testing"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// An Encoder publishes proxytest.SDPVideoAudio over RTSP and TCP.
type Encoder struct {
	*proxytest.Player
	// Freeze stops the media, and leaves the connection open.
	Freeze func()
}

// Announce sends an ANNOUNCE for the player's URL, and returns the response.
func Announce(p *proxytest.Player, sdp string, header ...string) *wire.Response {
	p.T.Helper()
	p.Send("ANNOUNCE", "", append(header, "Content-Length", strconv.Itoa(len(sdp)))...)
	p.Write(sdp)
	return p.ReadResponse()
}

// Publish starts an encoder that runs until the test ends or its connection is closed. The second byte of each video
// payload is mark.
func Publish(t testing.TB, url string, mark byte) *Encoder {
	t.Helper()
	p := proxytest.Dial(t, url)
	if res := Announce(p, proxytest.SDPVideoAudio); res.Code != 200 {
		t.Fatalf("ANNOUNCE: %d %s", res.Code, res.Phrase)
	}
	for track := range 2 {
		p.SaveSession(p.Request(200, "SETUP", "/trackID="+strconv.Itoa(track), "Transport", "RTP/AVP/TCP;mode=record"))
	}
	p.Request(200, "RECORD", "")
	proxytest.Must(t, p.Conn.SetDeadline(time.Time{}))
	camera := proxytest.NewCamera(func(track int, pkt []byte, _ time.Time) {
		p.Conn.Write(append([]byte{'$', byte(2 * track), 0, byte(len(pkt))}, pkt...)) //nolint:errcheck // it was closed
	})
	return &Encoder{p, proxytest.Go(t, func(ctx context.Context) { SendMarked(ctx, camera, mark) })}
}

// SendMarked sends 25 frames per second with audio until ctx is done. Each 50th is a keyframe. The second byte of each
// video payload is mark.
func SendMarked(ctx context.Context, c *proxytest.Camera, mark byte) {
	frames := time.Tick(40 * time.Millisecond)
	for n := 0; ; n++ {
		nal := byte(0x41)
		if n%50 == 0 {
			nal = 0x65
		}
		c.TS[0] += 3600
		c.Send(0, time.Now(), true, nal, mark, 0)
		c.SendAudio(time.Now())
		c.SendAudio(time.Now())
		select {
		case <-frames:
		case <-ctx.Done():
			return
		}
	}
}

// WaitForMark waits until each watcher receives new video from the encoder with the given mark. It fails the test if
// one is disconnected.
func WaitForMark(t testing.TB, mark byte, watchers ...*Watcher) {
	t.Helper()
	for _, w := range watchers {
		before := len(w.Received(0))
		proxytest.WaitFor(t, "video from encoder "+string(mark), func() bool {
			proxytest.Must(t, w.Err())
			got := w.Received(0)
			return len(got) > before && got[len(got)-1].Head[1] == mark
		})
	}
}
