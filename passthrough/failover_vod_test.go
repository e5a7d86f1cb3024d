package passthrough

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A VOD session resumes at its current position, although the new origin may start slightly earlier.
func TestFailoverVOD(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p, start := e.dial("/movie"), time.Now()
	p.Send("DESCRIBE", "")
	l := one.accept()
	l.describeAs(vodSDP(1, "7200.000"))
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "", "Range", "npt=60-120", "Scale", "1.0", "x-mood", "good")
	l.playAs("npt=58.000-120.000", 100, 1_000_000)
	p.WantStatus(200)
	l.write(interleavedFrame(0, rtpPacket(0xaaaa, 100, 1_000_000, nalIDR)))
	p.WantPacket(0xaaaa, 100)
	l.write(interleavedFrame(0, rtpPacket(0xaaaa, 101, 1_000_000+90_000*10, nalSlice))) // 10 s later
	last := p.WantPacket(0xaaaa, 101)
	l.reset()
	l2 := two.accept()
	l2.describeAs(vodSDP(1, "7200.000"))
	l2.setup("88")
	if got := l2.playAs("npt=66.000-120.000", 9, 7_000_000); got != "npt=68.000-120.000" {
		t.Errorf("the next origin got a request for %s", got)
	}
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 9, 7_000_000, nalIDR)))
	next := p.WantPacket(0xaaaa, 102)
	if step := timestamp(next) - timestamp(last); step <= 0 ||
		step > 90*(time.Since(start)+time.Second).Milliseconds() {
		t.Errorf("the timestamp advances by %d", step)
	}
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 10, 7_000_000+90_000*4, nalSlice))) // position 70 s
	p.WantPacket(0xaaaa, 103)
	e.wantAt(two)

	// Fail over again, back to the first origin, while paused.
	p.Send("PAUSE", "")
	l2.reply(l2.request("PAUSE"), 200, "")
	p.WantStatus(200)
	l2.reset()
	p.Send("GET_PARAMETER", "")
	l3 := one.accept()
	l3.describeAs(vodSDP(1, "7200.000"))
	l3.setup("99")
	l3.reply(l3.request("GET_PARAMETER"), 200, "")
	p.WantStatus(200)
	p.Send("PLAY", "")
	if got := l3.playAs("npt=70.000-120.000", 500, 4711); got != "npt=70.000-120.000" {
		t.Errorf("the next origin got a request for %s", got)
	}
	info := p.WantStatus(200).Header.Get("RTP-Info")
	l3.write(interleavedFrame(0, rtpPacket(0xcccc, 500, 4711, nalIDR)))
	third := p.WantPacket(0xaaaa, 104)
	if want := fmt.Sprintf("seq=104;rtptime=%d", uint32(timestamp(third))); !strings.HasSuffix(info, want) {
		t.Errorf("RTP-Info is %s, want %s", info, want)
	}
	if timestamp(third) <= timestamp(next) {
		t.Errorf("timestamps decrease")
	}
}

// A fast-forwarding session resumes at the right position and with the same Scale.
func TestFailoverScale(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p := e.dial("/movie")
	p.Send("DESCRIBE", "")
	l := one.accept()
	l.describeAs(vodSDP(1, "7200.000"))
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "", "Range", "npt=60-", "Scale", "4.0")
	l.playAs("npt=60.000-7200.000", 100, 1_000_000)
	p.WantStatus(200)
	l.write(interleavedFrame(0, rtpPacket(0xaaaa, 100, 1_000_000, nalIDR)))
	p.WantPacket(0xaaaa, 100)
	l.write(interleavedFrame(0, rtpPacket(0xaaaa, 101, 1_000_000+5*90_000, nalSlice)))
	p.WantPacket(0xaaaa, 101)
	l.reset()
	l2 := two.accept()
	l2.describeAs(vodSDP(1, "7200.000"))
	l2.setup("88")
	req := l2.request("PLAY")
	if from, scale := req.Header.Get("Range"), req.Header.Get("Scale"); from != "npt=80.000-7200.000" ||
		scale != "4.0" {
		t.Errorf("the next origin got a request for %s, Scale %s", from, scale)
	}
	l2.reply(req, 200, "", "Session", "88", "Range", "npt=80.000-7200.000", "Scale", "4.0")
	l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 9, 7_000_000, nalIDR)))
	p.WantPacket(0xaaaa, 102)
}

// After a seek during playback, failover resumes at the new position once the origin has started sending it.
func TestFailoverAfterSeek(t *testing.T) {
	f := func(reaches bool) {
		t.Helper()
		one, two := newScriptedOrigin(t), newScriptedOrigin(t)
		e := newEdge(t, testOptions, one.url(), two.url())
		p := e.dial("/movie")
		p.Send("DESCRIBE", "")
		l := one.accept()
		l.describeAs(vodSDP(1, "7200.000"))
		p.WantStatus(200)
		p.Send("SETUP", "/trackID=0", "Transport", overTCP)
		l.setup("77")
		p.SaveSession(p.WantStatus(200))
		p.Send("PLAY", "", "Range", "npt=60-")
		l.playAs("npt=60.000-7200.000", 100, 1_000_000)
		p.WantStatus(200)
		l.write(interleavedFrame(0, rtpPacket(0xaaaa, 100, 1_000_000, nalIDR)))
		p.WantPacket(0xaaaa, 100)
		p.Send("PLAY", "", "Range", "npt=3000-")
		l.playAs("npt=3000.000-7200.000", 102, 5_000_000)
		p.WantStatus(200)
		l.write(interleavedFrame(0, rtpPacket(0xaaaa, 101, 1_003_000, nalSlice))) // still from before the seek
		p.WantPacket(0xaaaa, 101)
		if !reaches {
			l.reset()
			p.WantEnd() // the position is unknown, so failover is refused
			return
		}
		l.write(interleavedFrame(0, rtpPacket(0xaaaa, 102, 5_000_000, nalIDR)))
		l.write(interleavedFrame(0, rtpPacket(0xaaaa, 103, 5_000_000+2*90_000, nalSlice)))
		p.WantPacket(0xaaaa, 102)
		p.WantPacket(0xaaaa, 103)
		l.reset()
		l2 := two.accept()
		l2.describeAs(vodSDP(1, "7200.000"))
		l2.setup("88")
		if got := l2.playAs("npt=3002.000-7200.000", 9, 7_000_000); got != "npt=3002.000-7200.000" {
			t.Errorf("the next origin got a request for %s", got)
		}
		l2.write(interleavedFrame(0, rtpPacket(0xbbbb, 9, 7_000_000, nalIDR)))
		p.WantPacket(0xaaaa, 104)
	}
	f(true)
	f(false)
}

func timestamp(pkt []byte) int64 {
	return int64(pkt[4])<<24 | int64(pkt[5])<<16 | int64(pkt[6])<<8 | int64(pkt[7])
}
