package flow

import (
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// A data track whose timestamps stand still, or that is silent for hours, does not affect media time: video resumes
// after an outage with the right gap, and sender reports stay correct.
func TestDataTrackDoesNotDriveClock(t *testing.T) {
	t.Parallel()
	// f sends video frames that are apart seconds apart, and calls data after each.
	f := func(what string, frameCount, apart int, data func(n int, c *camera, now time.Time)) {
		t.Helper()
		c := newCamera(t, silentSDP)
		now := time.Now()
		c.newEpoch(now)
		for n := range frameCount {
			now = now.Add(time.Duration(apart) * time.Second)
			c.TS[0] += uint32(apart*90000 - 3600)
			c.SendFrame(true, 1, now)
			c.TS[1] += uint32(apart*48000 - 960)
			c.SendAudio(now)
			data(n, c, now.Add(time.Millisecond))
		}
		_, had := c.tracks[0].num.Last()
		off := c.clock.offsets[0].off
		if off.Abs() > time.Minute {
			t.Errorf("%s: reports are %v off the clock", what, off)
		}
		const gap = 10 * time.Second
		c.reconnect(now)
		now = now.Add(gap)
		c.SendAudio(now)
		c.SendFrame(true, 1, now)
		_, has := c.tracks[0].num.Last()
		if d := c.tracks[0].Duration(has - had); (d - gap).Abs() > 100*time.Millisecond {
			t.Errorf("%s: video resumes after %v, want %v", what, d, gap)
		}
	}
	f("none", 60, 1, func(int, *camera, time.Time) {})
	f("it stands still", 600, 1, func(_ int, c *camera, now time.Time) { c.Send(2, now, true, 1, 2, 3) })
	for _, hours := range []int{1, 7, 12} {
		f("silent for hours", hours*360, 10, func(n int, c *camera, now time.Time) {
			if c.TS[2] += 900000; n == 0 || n == hours*360-1 {
				c.Send(2, now, true, 1, 2, 3)
			}
		})
	}
}

// Audio that starts after a day of video is in sync, although the source's clock has drifted from the wall clock.
func TestLateAudioIsInSync(t *testing.T) {
	t.Parallel()
	const wrong = 1 + 100e-6
	for _, late := range []time.Duration{time.Hour, 24 * time.Hour} {
		c := newCamera(t, avSDP)
		start, zero := time.Now(), time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
		c.newEpoch(start)
		step := func(at time.Duration, audio bool) {
			reported := time.Duration(float64(at) * wrong)
			for track, rate := range []float64{90000, 48000} {
				if track > 0 && !audio {
					break
				}
				c.TS[track] = uint32(int64(reported.Seconds() * rate))
				if at%(5*time.Second) == 0 {
					c.SenderReport(track, rtp.NTP(zero.Add(reported)), c.TS[track])
				}
				c.Send(track, start.Add(at), true, 0x65, 1)
			}
		}
		c.SenderReport(0, rtp.NTP(zero), 0)
		at := time.Duration(0)
		for ; at < late; at += 5 * time.Second {
			step(at, false)
		}
		apart := func() time.Duration {
			v, a := c.tracks[0], c.tracks[1]
			return v.Time(v.num.MapTimestamp(c.TS[0])).Sub(a.Time(a.num.MapTimestamp(c.TS[1])))
		}
		for range 600 {
			at += 100 * time.Millisecond
			if step(at, true); apart().Abs() > 50*time.Millisecond {
				t.Fatalf("audio after %v, %v later: %v apart", late, at-late, apart())
			}
		}
	}
}

// Cameras set their clocks while streaming. Video and audio continue in sync, however far the timestamps jump.
func TestSourceClockJump(t *testing.T) {
	f := func(by time.Duration) {
		t.Helper()
		c, now := newCamera(t, avSDP), time.Now()
		c.newEpoch(now)
		play := func() {
			for range 50 {
				now = now.Add(40 * time.Millisecond)
				c.SendFrame(true, 1, now)
				c.SendAudio(now)
				c.SendAudio(now)
			}
		}
		play()
		for i, rate := range []int{90000, 48000} {
			c.TS[i] += uint32(rtp.Ticks(by, rate))
		}
		play()
		for i, tr := range c.tracks {
			if _, last := tr.num.Last(); now.Sub(tr.Time(last)).Abs() > 100*time.Millisecond {
				t.Errorf("set by %v: track %d is %v late", by, i, now.Sub(tr.Time(last)))
			}
		}
	}
	f(50 * 365 * 24 * time.Hour) // from 1970
	f(9 * time.Hour)
	f(-9 * time.Hour)
	f(10 * time.Minute)
}

// Audio timestamps pass unchanged after a pause, whether they advanced during it or not.
func TestAudioPauseKeepsTimestamps(t *testing.T) {
	for _, counts := range []time.Duration{0, 50 * time.Minute} {
		c, now := newCamera(t, avSDP), time.Now()
		c.newEpoch(now)
		c.SendFrame(true, 1, now)
		c.SendAudio(now)
		_, had := c.tracks[1].num.Last()
		c.TS[1] += uint32(rtp.Ticks(counts, 48000))
		c.SendAudio(now.Add(50 * time.Minute))
		if _, has := c.tracks[1].num.Last(); has-had != uint32(rtp.Ticks(counts, 48000))+960 {
			t.Errorf("timestamps that advance by %v come out advanced by %v", counts, c.tracks[1].Duration(has-had))
		}
	}
}

// Each video track waits for its own keyframe.
func TestSecondVideoTrackWaitsForKeyframe(t *testing.T) {
	c := newCamera(t, sdpHeader+h264+strings.Replace(h264, "trackID=0", "trackID=1", 1))
	now := time.Now()
	at := c.ring.writePosition()
	both := func(first, second byte) {
		now = now.Add(40 * time.Millisecond)
		for track, unit := range []byte{first, second} {
			c.TS[track] += 3600
			c.Send(track, now, true, unit, 1)
		}
	}
	c.newEpoch(now)
	both(0x65, 0x65)
	c.reconnect(now)
	both(0x41, 0x41)
	both(0x65, 0x41)
	both(0x41, 0x65)
	both(0x41, 0x41)
	c.flushNow(now)
	var got strings.Builder
	for _, p := range readPackets(&at, 0, 2) {
		got.WriteString(map[byte]string{0x65: "K", 0x41: "p"}[p.bytes[12]])
		got.WriteByte('0' + p.ch/2)
	}
	if want := "K0K1K0p0K1p0p1"; got.String() != want {
		t.Errorf("%s, want %s", got.String(), want)
	}
}

// An edge stalls for 12 s, and its encoder gives up after 5 s. The demuxer holds the last frame until it is back.
func TestDemuxedBacklogKeepsItsTime(t *testing.T) {
	c, now := newCamera(t, avSDP), time.Now()
	c.NoteDemuxed()
	c.newEpoch(now)
	send := func(frames int, interval time.Duration) {
		for range frames {
			now = now.Add(interval)
			c.TS[0] += 3600
			c.Send(0, now, true, 0x65, 0, 0)
		}
	}
	check := func(when string) {
		if skew := c.ClockSkew(now); skew.Abs() > 100*time.Millisecond {
			t.Errorf("%s, the timestamps are off by %v", when, skew)
		}
	}
	send(100, 40*time.Millisecond)
	send(1, 12*time.Second)
	send(125, time.Millisecond)
	send(1, time.Second)
	check("after the held frame")
	c.newEpoch(now)
	send(10, 40*time.Millisecond)
	check("after the reconnect")
}
