package timeshift

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A rivalry is two edges that record one camera. Edge a has recorded its first 4 s.
type rivalry struct {
	a, b  *testEdge
	first *camera
	began time.Time
}

func withRivalry(t *testing.T, want string, test func(*testing.T, *rivalry)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &testCluster{t: t}
		r := &rivalry{a: cluster.add("a", t.TempDir()), b: cluster.add("b", t.TempDir()), began: time.Now()}
		r.first = newCamera(t, r.a.Archive, 0)
		r.first.write(2)
		test(t, r)
		r.b.mustWindow("/cam") // the first request does not wait for an edge that has been silent
		proxy.Sleep(t.Context(), minSilence)
		wantTimeline(t, r.a.Archive, r.began, want)
		wantTimeline(t, r.b.Archive, r.began, want)
	})
}

// standIn returns a camera that starts at an edge in a second, with the given sequence number.
func standIn(t *testing.T, e *testEdge, sequence int64) *camera {
	proxy.Sleep(t.Context(), time.Second)
	c := newCamera(t, e.Archive, 0)
	c.in.Sequence = sequence
	return c
}

// finish writes segments as soon as they are complete, and closes the recording.
func (c *camera) finish(segments int) {
	defer c.recording.Close()
	for range segments {
		proxy.Sleep(c.t.Context(), time.Until(c.in.Zero.Add(c.in.Start+c.in.Duration)))
		proxytest.Must(c.t, c.recording.Write(c.t.Context(), &c.in))
		c.in.Sequence, c.in.Start = c.in.Sequence+1, c.in.Start+c.in.Duration
	}
}

func TestStalledRecorderContinuesItsStandIn(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 100/1@5 101/1@7 102/1@9 103/2@12 104/2@14", func(t *testing.T, r *rivalry) {
		r.a.hangs.Store(true)
		second := standIn(t, r.b, 100)
		second.write(1)
		r.a.hangs.Store(false)
		var wg sync.WaitGroup
		wg.Go(func() { second.finish(2) })
		r.first.finish(6)
		wg.Wait()
	})
}

func TestShortStallLosesNothing(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/1@4 4/1@6", func(t *testing.T, r *rivalry) {
		second := standIn(t, r.b, 100)
		proxy.Sleep(t.Context(), 3*time.Second)
		var wg sync.WaitGroup
		wg.Go(func() { second.finish(1) })
		r.first.finish(2)
		wg.Wait()
	})
}

func TestNumbersOfAnAbsentEdgeDoNotRecur(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@5 4/2@7 200/2@10", func(t *testing.T, r *rivalry) {
		r.first.finish(0)
		standIn(t, r.b, 100).finish(2)
		r.b.leave()
		standIn(t, r.a, 200).finish(1)
		r.b.Announce(announcementPrefix+"/cam", 0)
	})
}

func TestSuccessorWaitsForAnEdgeInAnUpgrade(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@4", func(t *testing.T, r *rivalry) {
		r.first.finish(0)
		r.a.leave()
		time.AfterFunc(time.Second, func() { r.a.Announce(announcementPrefix+"/cam", 0) })
		second := newCamera(t, r.b.Archive, 0)
		second.in.Zero, second.in.Sequence = r.began, 100
		second.finish(3)
	})
}

func TestSuccessorRoundsTimesAlike(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/1@4", func(t *testing.T, r *rivalry) {
		r.first.finish(0)
		second := newCamera(t, r.b.Archive, 0)
		second.in.Format, second.in.Zero = r.first.in.Format, r.began.Add(-400*time.Microsecond)
		second.write(2)
		second.in.Zero = r.began.Add(400 * time.Microsecond)
		second.finish(1)
	})
}

func TestRunAfterAnotherPackagerStartsWithAKeyframe(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@8 4/2@10", func(t *testing.T, r *rivalry) {
		r.first.finish(0)
		second := newCamera(t, r.b.Archive, 0)
		for _, isKey := range []bool{false, false, true, false} {
			second.in.IsKey, second.in.StartsInGOP = isKey, !isKey
			second.write(1)
		}
		second.finish(0)
	})
}

func TestRunAfterAnotherPackagerStartsWithAnIntraRefresh(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@4", func(t *testing.T, r *rivalry) {
		r.first.finish(0)
		second := newCamera(t, r.b.Archive, 0)
		second.in.IsKey = false
		second.finish(1)
	})
}

// The renditions of a ladder end at different times. One that continues exactly shows that the clocks agree.
func TestRenditionThatEndsEarlyShiftsNothing(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@4", func(t *testing.T, r *rivalry) {
		second := newCamera(t, r.b.Archive, 0)
		r.first.in.Rendition, r.first.in.Duration = "other", 600*time.Millisecond
		r.first.finish(1)
		second.finish(1)
	})
}

// Edge a resumes from a stall, and takes the stream back with a new packager. Its stand-in has been waiting for the end
// of a's first recording, and a would not see in time what it then writes.
func TestNewRecordingFollowsAStandInThatStillWaits(t *testing.T) {
	for delay := time.Second; delay < 2*time.Second; delay += 70 * time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			withRivalry(t, "1/1@0 2/1@2 3/2@5 4/3@7", func(t *testing.T, r *rivalry) {
				r.a.latency, r.b.latency = 20*time.Millisecond, 20*time.Millisecond
				second := standIn(t, r.b, 100)
				var wg sync.WaitGroup
				wg.Go(func() { second.finish(1) })
				proxy.Sleep(t.Context(), 2*time.Second)
				third := newCamera(t, r.a.Archive, 0)
				third.in.Sequence = 200
				proxy.Sleep(t.Context(), delay)
				r.first.finish(0)
				third.finish(1)
				wg.Wait()
			})
		})
	}
}

// A spare has the packager's last segments. If it recorded them too, with another run, they would take the place of the
// packager's in a playlist when those are deleted.
func TestSpareContinuesTheRunOfAHungEdge(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@6 4/2@8 5/2@10 6/2@12", func(t *testing.T, r *rivalry) {
		r.first.skip()
		spare := newCamera(t, r.b.Archive, 0)
		spare.in = r.first.in
		r.first.write(1)
		r.b.Watch("/cam")
		r.first.write(1)
		r.a.hangs.Store(true)
		spare.finish(4)
		r.a.hangs.Store(false)
		r.first.finish(0)

		own, err := r.b.LocalWindow("/cam")
		proxytest.Must(t, err)
		all, err := own.Segments(t.Context(), MainRendition, Range{Start: r.began})
		proxytest.Must(t, err)
		if s := all[0]; len(all) != 3 || s.Number != 4 || s.Format.Run != 2 {
			t.Errorf("the spare has %d segments, from number %d of run %d on", len(all), s.Number, s.Format.Run)
		}
	})
}

// A stand-in dates the keyframe after the last segment of a failed edge a little earlier than that edge would have. A
// segment that overlaps by over half is a repeat.
func TestStandInKeepsASegmentThatSeemsEarly(t *testing.T) {
	for early, want := range map[time.Duration]string{
		400 * time.Millisecond:  "1/1@0 2/1@2 3/2@4 4/2@5.996",
		800 * time.Millisecond:  "1/1@0 2/1@2 3/2@4 4/2@5.996",
		1200 * time.Millisecond: "1/1@0 2/1@2 101/2@4.8",
	} {
		withRivalry(t, want, func(t *testing.T, r *rivalry) {
			r.b.Watch("/cam")
			synctest.Wait()
			r.a.hangs.Store(true)
			second := newCamera(t, r.b.Archive, 0)
			second.in.Zero, second.in.Sequence = second.in.Zero.Add(-early), 100
			second.finish(2)
			r.a.hangs.Store(false)
			r.first.finish(0)
		})
	}
}

// The first segment of the other rendition would otherwise overlap too much to be recorded.
func TestStandInStartsAfterAllRenditions(t *testing.T) {
	withRivalry(t, "1/1@0 2/1@2 3/2@4.3", func(t *testing.T, r *rivalry) {
		second := newCamera(t, r.b.Archive, 0)
		r.first.in.Rendition, r.first.in.Duration = "other", 300*time.Millisecond
		r.first.write(1)
		r.b.Watch("/cam")
		synctest.Wait()
		r.a.hangs.Store(true)
		second.finish(1)
		r.a.hangs.Store(false)
		r.first.finish(0)
	})
}
