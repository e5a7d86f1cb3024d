package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
)

// Lists returns the channel lists. The caller must not modify them.
func (r *Registry) Lists() []source.List { return r.catalog.Lists() }

// ListOf returns the channel list that the source at path comes from. Its Path is empty if there is none.
func (r *Registry) ListOf(path string) source.List { return r.catalog.ListOf(path) }

// errListFull means that a feed got no pull slot, or lost it before it opened. It says nothing about the source.
var errListFull = errors.New("the channel list has reached its limit of concurrent pulls (max)")

const (
	// slotTimeout is how long a feed waits while all slots are watched. A player that changes channels may request the
	// new one just before the edge notices that it has left the old one.
	slotTimeout = 300 * time.Millisecond
	// releaseTimeout is how long a feed waits for one without viewers to give way.
	releaseTimeout   = 5 * time.Second
	slotPollInterval = 10 * time.Millisecond
)

// pullSlots enforces source.List.MaxPulls. A feed keeps its slot through reconnects, until its pull has returned and
// so has closed its connection. Lists without a limit are tracked too, since a reload may add one.
type pullSlots struct {
	mu      sync.Mutex            // acquired before Feed.mu
	holders map[string][]pullSlot // by the path of the list
}

// A pullSlot is the right of one feed to pull.
type pullSlot struct {
	feed   *Feed
	cancel context.CancelCauseFunc // ends the pull
	// isFree marks a variant, which reads another feed. It does not count, but must give way before that feed can.
	isFree bool
}

// acquire waits briefly for a slot of list. Its error is a *proxy.Refusal.
func (p *pullSlots) acquire(ctx context.Context, list source.List, s pullSlot) error {
	for began := time.Now(); ; {
		ok, timeout := p.tryAcquire(list, s)
		if ok {
			return nil
		}
		if time.Since(began) >= timeout || !proxy.Sleep(ctx, slotPollInterval) {
			return listFullRefusal(list)
		}
	}
}

func listFullRefusal(list source.List) error {
	return &proxy.Refusal{
		Reason: proxy.Full, RetryAfter: 5 * time.Second, Err: errListFull,
		Detail: fmt.Sprintf("other channels of this list are being watched, and its limit is %d at a time",
			list.MaxPulls),
	}
}

// tryAcquire takes a free slot. If there is none, it ends the oldest pull without viewers, and returns how long it is
// worth trying.
func (p *pullSlots) tryAcquire(list source.List, s pullSlot) (ok bool, timeout time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	holders := p.holders[list.Path]
	pulls := slices.DeleteFunc(slices.Clone(holders), func(h pullSlot) bool { return h.isFree })
	if s.isFree || list.MaxPulls == 0 || len(pulls) < list.MaxPulls {
		p.holders[list.Path] = append(holders, s)
		return true, 0
	}
	if slices.ContainsFunc(holders, func(h pullSlot) bool { return h.feed.State() == Ended }) {
		return false, releaseTimeout
	}
	timeout = slotTimeout
	for _, h := range holders {
		switch hasEnded, isUnwatched := h.feed.endIfUnwatched(); {
		case hasEnded:
			h.cancel(errListFull)
			return false, releaseTimeout
		case isUnwatched:
			timeout = releaseTimeout
		}
	}
	return false, timeout
}

func (p *pullSlots) release(list source.List, f *Feed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holders[list.Path] = slices.DeleteFunc(p.holders[list.Path], func(h pullSlot) bool { return h.feed == f })
	if len(p.holders[list.Path]) == 0 {
		delete(p.holders, list.Path)
	}
}

// endIfUnwatched marks a feed without viewers as ended, unless the viewer that requested it last may still subscribe.
func (f *Feed) endIfUnwatched() (hasEnded, isUnwatched bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := &f.viewers
	if len(v.members)+v.waiting > 0 {
		return false, false
	}
	leftAt, requestedAt := v.lingerUntil.Add(-f.reg.cfg.Linger), v.graceUntil.Add(-f.reg.JoinGrace)
	if f.state != Opening && time.Now().Before(v.graceUntil) && leftAt.Before(requestedAt) {
		return false, true
	}
	f.setState(Ended, Origin{})
	return true, true
}

// pullInSlot runs the PullFunc. For a channel of a list, it holds one of the list's slots meanwhile.
func (f *Feed) pullInSlot(ctx context.Context) error {
	list := f.reg.ListOf(f.Path)
	if list.Path == "" {
		return f.reg.cfg.Pull(ctx, f)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := f.reg.slots.acquire(ctx, list, pullSlot{f, cancel, f.reg.IsVariant(f.StreamKey)}); err != nil {
		return err
	}
	defer f.reg.slots.release(list, f)
	err := f.reg.cfg.Pull(ctx, f)
	if f.isOpening() && errors.Is(context.Cause(ctx), errListFull) {
		return listFullRefusal(list)
	}
	return err
}
