package stream

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

var errBusy = errors.New("453 for s3cret")

// A fixture is a tracker with the configured stream /cam.
type fixture struct {
	*StateTracker
	t    *testing.T
	logs *observer.ObservedLogs
}

func newFixture(t *testing.T) fixture {
	core, logs := observer.New(zap.InfoLevel)
	redact := func(_, text string) string { return strings.ReplaceAll(text, "s3cret", "***") }
	return fixture{NewStateTracker(zap.New(core), redact), t, logs}
}

func (f fixture) begin() *PullReporter { return f.Begin(Key{Path: "/cam"}, true) }

func (f fixture) want(label string) {
	f.t.Helper()
	if got := f.Status("/cam").Label(); got != label {
		f.t.Errorf("state %q, want %q", got, label)
	}
}

func (f fixture) wantEvents(want ...string) {
	f.t.Helper()
	var got []string
	for _, e := range f.Events.Recent() {
		got = append(got, strings.Join(strings.Fields(fmt.Sprintln(e.Type, e.Reason, e.PreviousOrigin, e.Origin)), " "))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("events %q, want %q", got, want)
	}
}

func TestFailureLastsThroughRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, began := newFixture(t), time.Now()
		f.want("idle")
		for range 1000 {
			p := f.begin()
			p.Interrupted(Refused, errBusy)
			p.End()
			f.Checked("/cam", "", "") // the camera responds to OPTIONS
			time.Sleep(time.Second)
		}
		p := f.begin()
		f.want("failed: refused")
		if s := p.Status(); !s.Since.Equal(began) || s.LastError != "453 for ***" {
			t.Errorf("status %+v", s)
		}
		p.Delivering("a")
		f.want("live")
		p.End()
		f.want("idle")
		f.wantEvents("stream.down refused", "stream.up a", "stream.idle")
		if n := f.logs.FilterMessage("source failed").FilterLevelExact(zap.WarnLevel).Len(); n != 1 {
			t.Errorf("%d warnings, want 1", n)
		}
	})
}

func TestFailureOfUnwatchedStreamExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		p := f.begin()
		f.want("connecting")
		p.Interrupted(Refused, errBusy)
		p.End()
		time.Sleep(failureTTL - time.Second)
		f.want("failed: refused")
		time.Sleep(2 * time.Second)
		f.want("idle")
	})
}

func TestHealthChecks(t *testing.T) {
	f := newFixture(t)
	if f.Checked("/cam", "", ""); len(f.byPath) > 0 {
		t.Error("a healthy idle stream takes memory")
	}
	f.Checked("/cam", Unreachable, "timeout")
	p := f.begin()
	f.want("failed: unreachable")
	p.Interrupted(Unreachable, errBusy)
	p.End()
	f.Checked("/cam", "", "")
	f.want("idle")

	f.Checked("/cam", AuthFailed, "401")
	f.Reset("/cam")
	f.want("idle")

	f.begin().Delivering("peer")
	f.Checked("/cam", Unreachable, "timeout")
	f.want("live")
}

func TestReconnectsAndSwitches(t *testing.T) {
	f := newFixture(t)
	old, p := f.begin(), f.begin()
	p.Delivering("a")
	old.End()
	p.Interrupted("", errBusy)
	f.want("connecting")
	p.Delivering("a")
	p.Interrupted("", errBusy)
	p.Delivering("b")
	f.wantEvents("stream.up a", "stream.switched a b")
}

func TestInventedPathsLeaveNoTrace(t *testing.T) {
	f := newFixture(t)
	p := f.Begin(Key{Path: "/typo"}, false)
	p.Interrupted(NotFound, errBusy)
	p.End()
	if f.wantEvents(); len(f.byPath)+f.logs.Len() > 0 {
		t.Errorf("%d records, %d log lines", len(f.byPath), f.logs.Len())
	}
}
