package flow

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
)

// lastReport returns the LSR value of a track's newest sender report after at.
func lastReport(at ringCursor, track int) (name uint32) {
	for _, p := range readPackets(&at, uint8(2*track+1)) {
		name = rtp.CompactNTP(uint64(be32(p.bytes[8:]))<<32 | uint64(be32(p.bytes[12:])))
	}
	return name
}

func be32(b []byte) uint32 {
	return uint32(b[0])<<24 | uint32(b[1])<<16 | uint32(b[2])<<8 | uint32(b[3])
}

// playUntilSettled sends media until the first sender reports are published, and returns the time of that.
func (c *camera) playUntilSettled(from time.Time) (at time.Time) {
	for at = from; !c.clock.settled; at = at.Add(40 * time.Millisecond) {
		c.SendFrame(at.Equal(from), 1, at)
		c.SendAudio(at)
	}
	return at.Add(-40 * time.Millisecond)
}

// A round-trip time is computed only from sender reports that were built after the viewer started.
func TestRoundTrip(t *testing.T) {
	start := time.Now()
	c := newCamera(t, avSDP)
	c.newEpoch(start)
	ring := c.ring.writePosition()
	reported := c.playUntilSettled(start)
	first := lastReport(ring, 0)
	later := reported
	for later.Sub(reported) < 20*time.Second { // four more reports
		later = later.Add(40 * time.Millisecond)
		c.SendFrame(false, 1, later)
	}
	f := func(what string, name uint32, delay time.Duration, since, now time.Time, want time.Duration) {
		t.Helper()
		got := c.RoundTrip(rtp.ReportBlock{Last: name, Delay: delay}, since, now)
		if (got - want).Abs() > 100*time.Microsecond {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	after := func(d time.Duration) time.Time { return reported.Add(d) }
	f("no report received", 0, 0, start, after(time.Second), 0)
	f("at once", first, 0, start, after(30*time.Millisecond), 30*time.Millisecond)
	f("kept for long", first, 19*time.Second, start, after(19*time.Second+80*time.Millisecond), 80*time.Millisecond)
	f("on this machine", first, 2*time.Second, start, after(2*time.Second), 0)
	f("a bit too long", first, 2*time.Second+20*time.Microsecond, start, after(2*time.Second), 0)
	f("kept for longer than since it was sent", first, 3*time.Second, start, after(2*time.Second), 0)
	f("came with the start burst", first, 0, after(time.Second), after(2*time.Second), 0)
	f("made up", first+1<<20, 0, start, after(2*time.Second), 0)
	f("made up", first-1<<30, 0, start, after(2*time.Second), 0)
	f("the newest", lastReport(ring, 0), 0, start, c.reports.last.Add(50*time.Millisecond), 50*time.Millisecond)
}

// Sender reports continue every five seconds without media and without a source, and stop after the BYE.
func TestReportsWithoutMedia(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCamera(t, avSDP)
		start := time.Now()
		c.newEpoch(start)
		c.SendFrame(true, 1, start)
		at := c.ring.writePosition()
		var times []time.Duration
		for time.Since(start) < 30*time.Second {
			<-time.After(10 * time.Millisecond)
			synctest.Wait()
			for range readPackets(&at, 1) {
				times = append(times, time.Since(start))
			}
			if time.Since(start) == 15*time.Second {
				c.SourceLost()
			}
		}
		last := -4 * time.Second // the first is due within 1 s
		for _, d := range times {
			if d-last > 5*time.Second+10*time.Millisecond {
				t.Fatalf("reports after %v", times)
			}
			last = d
		}
		if len(times) != 6 {
			t.Errorf("reports after %v, want six", times)
		}
		c.publishBye(time.Now())
		c.stop()
		if n := len(readPackets(&at, 1)); n != 1 {
			t.Errorf("%d packets of RTCP at the end, want 1", n)
		}
		<-time.After(time.Minute)
		synctest.Wait()
		if n := len(readPackets(&at)); n != 0 {
			t.Errorf("%d packets after the end", n)
		}
	})
}

// Without them, another edge would synchronize the tracks by their arrival, and pass that offset on.
func TestViewerGetsReportsDuringReconnect(t *testing.T) {
	c, start := newCamera(t, avSDP), time.Now()
	c.newEpoch(start)
	now := c.playUntilSettled(start)
	c.newEpoch(now)
	for track, report := range c.FindStart(StartEdge, now).Reports() {
		if report == nil {
			t.Errorf("track %d has no sender report", track)
		}
	}
}

func TestReportsPrecedeFirstAudioPacket(t *testing.T) {
	c, start := newCamera(t, avSDP), time.Now()
	c.newEpoch(start)
	at := c.ring.writePosition()
	for track := range 2 {
		c.SenderReport(track, rtp.NTP(start), c.TS[track])
	}
	c.SendFrame(true, 1, start)
	later := start.Add(200 * time.Millisecond)
	c.SendAudio(later)
	c.SendFrame(false, 1, later)
	var channels []uint8
	for _, p := range readPackets(&at, 1, 2, 3) {
		channels = append(channels, p.ch)
	}
	if want := []uint8{1, 3, 2}; !slices.Equal(channels, want) {
		t.Errorf("channels %v, want %v", channels, want)
	}
}
