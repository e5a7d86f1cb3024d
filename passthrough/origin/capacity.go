package origin

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/internal/capacity"
	"weir/proxy"
)

// AskAgentsWith sets the function that sends a request to an agent, and returns the status code. With it, the edge
// reserves a place before each dial of an origin that has a capacity. Call it before Run.
func (b *Balancer) AskAgentsWith(send func(ctx context.Context, node, method, path string) (int, error)) {
	b.dialer.askAgent = send
	b.dialer.agentWarning.Interval = time.Hour
}

// reservePlace takes a place at o, if its agent has a capacity. The caller must call endDial after its dial. The error
// is a *dialError with the refusal for the viewer.
func (d *dialer) reservePlace(ctx context.Context, o *origin) (endDial func(), err error) {
	o.mu.Lock()
	node, isLimited := o.agent.node, o.agent.capacity > 0 && o.agent.hasCount
	o.mu.Unlock()
	if !isLimited || d.askAgent == nil {
		return func() {}, nil
	}
	endDial, err = o.places.Reserve(ctx, d.askAgent, node)
	if errors.Is(err, capacity.ErrFull) {
		return nil, &dialError{o.name, &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter, Err: err}}
	}
	if err != nil {
		d.agentWarning.Do(func() {
			d.log.Warn("cannot reserve a place, so several edges may exceed -capacity; the agent needs the cluster's "+
				"key and this release", zap.String("agent", node), zap.Error(err))
		})
	}
	return endDial, nil
}
