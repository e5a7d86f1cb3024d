package rtsp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/flow"
)

// A disconnected viewer gets a BYE for each track at a packet boundary, and nothing after it, with both blocking and
// non-blocking writes. A stalled viewer delays that only briefly.
func TestByeOverTCP(t *testing.T) {
	t.Parallel()
	f := func(l connOptions) {
		t.Helper()
		r := newTCPFixture(t, l)
		r.cam.SendFrame(true, 1, r.at)
		r.cam.SendAudio(r.at)
		r.play()
		for range 40 { // overfills the socket, so a packet is partly written
			r.cam.SendFrame(false, 20, r.at)
		}
		gone := make(chan struct{})
		go func() { defer close(gone); sendByes([]*liveSession{r.session}) }()
		byes := map[byte]bool{}
		for len(byes) < 2 {
			m, ok := r.nextMessage().(*wire.Frame)
			if !ok {
				t.Fatalf("%+v: a response after %d BYEs", l, len(byes))
			}
			if p := m.Payload; m.Channel%2 == 1 && p[len(p)-7] == 203 {
				byes[m.Channel] = true
			} else if len(byes) > 0 {
				t.Errorf("%+v: a frame on channel %d follows a BYE", l, m.Channel)
			}
		}
		<-gone
	}
	f(connOptions{})
	f(connOptions{blocking: true})
	f(connOptions{channels: []int{4, 8}})

	r := newTCPFixture(t, connOptions{})
	r.cam.SendFrame(true, 1, r.at)
	r.play()
	for range 40 {
		r.cam.SendFrame(false, 20, r.at)
	}
	proxytest.WaitFor(t, "the socket is full", func() bool { return r.waits.Load() > 0 })
	sendByes([]*liveSession{r.session}) // must return
}

// A slow viewer gets every frame and every response complete and in order, and all bytes are counted.
func TestSlowViewerGetsEverything(t *testing.T) {
	t.Parallel()
	forEachConn(t, func(t *testing.T, l connOptions) {
		r := newTCPFixture(t, l)
		r.play()
		const frameCount, perFrame, responseCount = 60, 8, 200
		var wg sync.WaitGroup
		wg.Go(func() {
			for n := range frameCount {
				r.cam.SendFrame(n == 0, perFrame, r.at)
				r.cam.SendAudio(r.at)
			}
		})
		wg.Go(func() {
			for n := range responseCount {
				r.respond(n)
				r.flush()
			}
		})
		want := frameCount * (perFrame + 1)
		if l.channels != nil && l.channels[1] < 0 {
			want = frameCount * perFrame
		}
		responses := r.readFrames(want)
		wg.Wait()
		for len(responses) < responseCount {
			responses = append(responses, r.nextMessage().(*wire.Response).Header.Get("CSeq"))
		}
		for n, cseq := range responses {
			if cseq != fmt.Sprint(n) {
				t.Fatalf("response %d has CSeq %s", n, cseq)
			}
		}
		r.waitIdle()
		for r.mediaBytes < int(r.session.meter.Bytes()) { // sender reports, if the test was slow
			r.match(r.nextMessage().(*wire.Frame))
		}
		if !l.blocking && r.waits.Load() == 0 {
			t.Error("the socket never filled up, so the slow path was not tested")
		}
		if got, want := r.counted.Load(), r.read.Load(); got != want {
			t.Errorf("the connection counts %d bytes, but the viewer read %d", got, want)
		}
		if got := r.session.meter.Bytes(); got != uint64(r.mediaBytes) || r.ticket.Bytes() != r.mediaBytes {
			t.Errorf("the session counts %d bytes and the ticket %d, but the viewer got %d of media", got,
				r.ticket.Bytes(), r.mediaBytes)
		}
	})
}

// A viewer that accepts no data for Config.Lag is closed, and counted as slow.
func TestStalledViewerIsClosed(t *testing.T) {
	t.Parallel()
	f := func(l connOptions) {
		t.Helper()
		l.lag = 300 * time.Millisecond
		r := newTCPFixture(t, l)
		r.cam.SendFrame(true, 8, r.at)
		start := time.Now()
		r.play()
		r.fillSocket()
		proxytest.WaitFor(t, "the stalled viewer is closed", func() bool {
			r.connWriter.mu.Lock()
			defer r.connWriter.mu.Unlock()
			return r.err != nil
		})
		r.work.Wait()
		if took := time.Since(start); !errors.Is(r.err, errSlow) || took < l.lag {
			t.Errorf("closed after %v: %v, want %v after %v", took, r.err, errSlow, l.lag)
		}
		if n := metricValue(t, r.s, "slow_total"); n != 1 || !r.session.wasSlow.Load() {
			t.Errorf("slow_total is %v, and wasSlow is %v", n, r.session.wasSlow.Load())
		}
		if _, err := r.Write([]byte("RTSP/1.0 200 OK\r\n\r\n")); !errors.Is(err, errSlow) {
			t.Errorf("Write after the timeout = %v", err)
		}
		if _, err := io.Copy(io.Discard, r.client); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the socket is still open")
		}
	}
	f(connOptions{})
	f(connOptions{blocking: true})
}

// A viewer that is far behind skips to the newest keyframe at a packet boundary, and the jump is counted.
func TestLaggingViewerSkipsToKeyframe(t *testing.T) {
	t.Parallel()
	forEachConn(t, func(t *testing.T, l connOptions) {
		r := newTCPFixture(t, l)
		r.cam.SendFrame(true, 8, r.at)
		r.play()
		for n := range 60 * 8 { // 4 MB, with a keyframe every 500 kB
			r.cam.SendFrame(n%60 == 0, 8, r.at)
		}
		last := r.cam.Seq[0] - 1
		jumps := 0
		for seq := last + 1; seq != last; {
			m, ok := r.nextMessage().(*wire.Frame)
			if !ok {
				continue
			}
			seq = uint16(m.Payload[2])<<8 | uint16(m.Payload[3])
			if skipped := r.match(m); skipped > 0 {
				jumps++
				if m.Payload[12] != 0x65 {
					t.Errorf("after %d skipped packets, % x is not a keyframe", skipped, m.Payload[:16])
				}
			}
		}
		if jumps == 0 {
			t.Error("no jump at 4 MB behind")
		}
		if got := r.session.meter.Jumps(); int(got) != jumps || metricValue(t, r.s, "jumps_total") != float64(jumps) {
			t.Errorf("%d jumps counted, %d seen", got, jumps)
		}
	})
}

// Without a newer keyframe, a viewer that is far behind gets every packet.
func TestLaggingViewerDoesNotSkipWithinGOP(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{})
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	const frameCount = 3 << 20 / 8000 // three times the threshold for a jump
	for range frameCount {
		r.cam.SendFrame(false, 8, r.at)
	}
	r.readFrames(8 * (1 + frameCount))
	if n := r.session.meter.Jumps(); n != 0 {
		t.Errorf("%d jumps, want none", n)
	}
}

// PAUSE stops the media, but completes a partly written packet first.
func TestPauseCompletesPacket(t *testing.T) {
	t.Parallel()
	forEachConn(t, func(t *testing.T, l connOptions) {
		r := newTCPFixture(t, l)
		r.cam.SendFrame(true, 8, r.at)
		r.play()
		r.fillSocket()
		r.session.stop(statePaused)
		r.connWriter.mu.Lock()
		cut := len(r.out)
		r.connWriter.mu.Unlock()
		r.respond(77)
		r.cam.SendFrame(true, 8, r.at)
		for {
			if m, ok := r.nextMessage().(*wire.Response); ok {
				if m.Header.Get("CSeq") != "77" {
					t.Errorf("a response with CSeq %s, want 77", m.Header.Get("CSeq"))
				}
				break
			}
		}
		r.waitIdle()
		r.flush()
		if n := r.read.Load(); r.counted.Load() != n {
			t.Errorf("%d bytes follow the PAUSE response (%d were pending)", r.counted.Load()-n, cut)
		}
	})
}

// Close ends the goroutine that waits for a full socket.
func TestCloseUnblocksWriter(t *testing.T) {
	t.Parallel()
	forEachConn(t, func(t *testing.T, l connOptions) {
		r := newTCPFixture(t, l)
		r.cam.SendFrame(true, 8, r.at)
		r.play()
		r.fillSocket()
		done := make(chan struct{})
		go func() { r.work.Wait(); close(done) }()
		r.Close()
		select {
		case <-done:
		case <-time.After(proxytest.Timeout):
			t.Fatal("a goroutine still waits for the socket")
		}
		if n := metricValue(t, r.s, "slow_total"); n != 0 {
			t.Error("counted as too slow")
		}
	})
}

// A reset by the client shows at the next write, and closes the connection.
func TestViewerHangsUp(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{})
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	r.client.(*net.TCPConn).SetLinger(0) //nolint:errcheck // only makes the failure come sooner
	r.client.Close()
	proxytest.WaitFor(t, "the connection has failed", func() bool {
		r.cam.SendFrame(false, 1, r.at)
		r.connWriter.mu.Lock()
		defer r.connWriter.mu.Unlock()
		return r.err != nil && !r.busy
	})
	r.work.Wait()
	if _, err := r.RTSPConn.Write([]byte{0}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the socket is not closed: %v", err)
	}
}

// Media starts directly after a successful PLAY response, and not after an error response.
func TestMediaFollowsPlayResponse(t *testing.T) {
	t.Parallel()
	f := func(response string, want string) {
		t.Helper()
		r := newTCPFixture(t, connOptions{})
		r.cam.SendFrame(true, 1, r.at)
		o := r.feed.Flow.FindStart(flow.StartBurst, r.at)
		if strings.HasPrefix(response, "RTSP/1.0 200") {
			r.startPlay([]byte(response), r.session, o)
		} else if _, err := io.WriteString(r.connWriter, response); err != nil {
			t.Fatal(err)
		}
		r.respond(1)
		r.client.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
		buf := make([]byte, len(want))
		if _, err := io.ReadFull(r.client, buf); err != nil || string(buf) != want {
			t.Errorf("after %q the viewer reads %q, %v", response, buf, err)
		}
	}
	bad := "RTSP/1.0 454 Session Not Found\r\n\r\n"
	f(bad, bad+"RTSP/1.0 200 OK\r\nCSeq: 1\r\n\r\n")
	good := "RTSP/1.0 200 OK\r\nSession: 1\r\n\r\n"
	f(good, good+"$\x00\x03\xf4")
}

// A sender report for each track precedes the first packet, on the session's channels.
func TestSenderReportsPrecedeMedia(t *testing.T) {
	t.Parallel()
	forEachConn(t, func(t *testing.T, l connOptions) {
		r := newTCPFixture(t, l)
		start := time.Now().Add(-2 * time.Second)
		for n := range 50 { // long enough for the flow to send reports
			r.cam.SendFrame(n == 0, 1, start.Add(time.Duration(n)*40*time.Millisecond))
			r.cam.SendAudio(start.Add(time.Duration(n) * 40 * time.Millisecond))
		}
		r.cam.SendFrame(true, 2, time.Now())
		r.play()
		for i, ch := range r.session.channels {
			if ch < 0 {
				continue
			}
			m, ok := r.nextMessage().(*wire.Frame)
			if !ok || int(m.Channel) != ch+1 || !bytes.Equal(m.Payload, r.startPoint.Tracks[i].Report) {
				t.Fatalf("the first message is %+v, want the sender report of track %d", m, i)
			}
		}
		r.readFrames(2) // the keyframe
		reports := len(r.startPoint.Tracks)
		if r.session.channels[1] < 0 {
			reports--
		}
		r.cam.SendFrame(false, 1, time.Now().Add(5*time.Second))
		r.readFrames(1 + reports) // later reports come from the ring
	})
}

// A client that sends requests but never reads the responses is closed.
func TestUnreadResponsesAreBounded(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{})
	response := "RTSP/1.0 200 OK\r\n" + strings.Repeat("X: 1234567890\r\n", 1000) + "\r\n"
	sent := 0
	for {
		n, err := io.WriteString(r.connWriter, response)
		if err != nil {
			if !errors.Is(err, errSlow) {
				t.Errorf("after %d bytes: %v", sent, err)
			}
			break
		}
		if sent += n; sent > 10<<20 {
			t.Fatal("10 MB of responses are queued")
		}
	}
	if sent < maxResponseBytes {
		t.Errorf("closed after %d bytes", sent)
	}
}

func TestPausedSessionRetainsNoMedia(t *testing.T) {
	r := newTCPFixture(t, connOptions{})
	r.cam.SendFrame(true, 8, time.Now())
	r.play()
	r.session.stop(statePaused)
	if !r.session.hasStopped() {
		t.Error("a paused session retains the ring")
	}
	if r.session.leaveFlow != nil {
		t.Error("a paused session is still in the fan-out")
	}
}
