package push

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy/monitor/stream"
)

func TestConnectedPushWithoutMediaIsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Push{Log: zap.NewNop(), sampledAt: time.Now()}
		<-time.After(time.Second)
		p.Started()
		for i, step := range []struct {
			sent int
			want stream.PushState
		}{{0, stream.PushSending}, {100, stream.PushSending}, {0, stream.PushWaiting}, {100, stream.PushSending}} {
			p.Sent(step.sent)
			<-time.After(bitrateInterval)
			p.setID("tube")
			p.Measure()
			if got := p.Status().State; got != step.want {
				t.Errorf("step %d: %s, want %s", i, got, step.want)
			}
		}
	})
}

func TestWaitingSenderOutranksStandby(t *testing.T) {
	p := stream.Push{
		PushStatus: stream.PushStatus{State: stream.PushWaiting},
		Streams:    []stream.PushStatus{{State: stream.PushStandby}, {State: stream.PushWaiting, Node: "b"}},
	}
	p.Summarize()
	if p.State != stream.PushWaiting || p.Node != "b" {
		t.Errorf("%s at %q, want waiting at b", p.State, p.Node)
	}
}
