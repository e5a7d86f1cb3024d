package live

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/udp"
)

const (
	// allowanceQueue is how many requests may wait for room in a preAdmissionQuota, as a multiple of the quota's limit.
	// The queue lets an NVR or a video wall open hundreds of healthy streams at once. Requests beyond it are refused
	// immediately.
	allowanceQueue = 4
	// allowanceTimeout is how long a request waits for room in a preAdmissionQuota. It exceeds DefaultJoinGrace,
	// because a stream that was described but never played stops counting toward the quota after that time.
	allowanceTimeout = DefaultJoinGrace + time.Second
)

var (
	errClientAllowance = outcome.GuessError("the client is opening too many streams at once")
	errNodeAllowance   = outcome.GuessError("too many streams are being opened at once")
)

// preAdmissionLimits bound the work that clients can cause before they hold a viewer slot. Each kind of work has its
// own, so that a scan of silent multicast groups does not keep viewers from a camera.
type preAdmissionLimits struct{ pulls, groups, vod, checks, waits preAdmissionQuota }

func newAllowances() *preAdmissionLimits {
	return &preAdmissionLimits{
		pulls:  preAdmissionQuota{perClient: 48, perNode: 256},
		groups: preAdmissionQuota{perClient: 16, perNode: 48},
		checks: preAdmissionQuota{perClient: 48, perNode: 256},
		waits:  preAdmissionQuota{perClient: 24, perNode: 128}, // these are pulls too, and leave half for live streams
		vod:    preAdmissionQuota{perClient: 48, perNode: 256},
	}
}

// A preAdmissionQuota limits how many distinct streams are held open for clients without a slot. A stream is charged to
// the first client that requests it; further requests for it are free.
type preAdmissionQuota struct {
	perClient, perNode int

	mu      sync.Mutex
	streams map[StreamKey]*streamQuotaCharge
	clients map[netip.Prefix]clientQuotaUsage
	waiting int
	changed chan struct{} // closed when streams changes; nil while no request waits
}

// streamQuotaCharge records the client to which a stream is charged.
type streamQuotaCharge struct {
	client netip.Prefix
	refs   int
}

type clientQuotaUsage struct{ streams, waiting int }

// acquire counts the stream n toward the quota of the client at addr, until release is called. Calling release again
// does nothing. The errors are *proxy.Refusal.
func (a *preAdmissionQuota) acquire(ctx context.Context, addr netip.Addr, n StreamKey) (release func(), err error) {
	client, _ := addr.Unmap().Prefix(min(addr.Unmap().BitLen(), 64)) // an IPv6 client is a /64
	changed, err := a.try(client, n)
	if changed != nil {
		ctx, cancel := context.WithTimeout(ctx, allowanceTimeout)
		defer cancel()
		for changed != nil {
			woken := proxy.Wait(ctx, changed)
			if a.dequeue(client); !woken {
				break
			}
			changed, err = a.try(client, n)
		}
	}
	if err != nil {
		return nil, err
	}
	return sync.OnceFunc(func() { a.release(n) }), nil
}

// try counts the stream n toward the client's quota, or returns a refusal if a limit has been reached. In that case it
// also enqueues the request if the queue has room, and returns a channel to wait on; the caller must then call dequeue.
func (a *preAdmissionQuota) try(client netip.Prefix, n StreamKey) (changed <-chan struct{}, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if share := a.streams[n]; share != nil {
		share.refs++
		return nil, nil
	}
	if a.streams == nil {
		a.streams, a.clients = map[StreamKey]*streamQuotaCharge{}, map[netip.Prefix]clientQuotaUsage{}
	}
	use := a.clients[client]
	switch {
	case use.streams >= a.perClient:
		err = &proxy.Refusal{Reason: proxy.TooFast, RetryAfter: allowanceTimeout, Err: errClientAllowance}
	case len(a.streams) >= a.perNode:
		err = &proxy.Refusal{Reason: proxy.Overloaded, RetryAfter: allowanceTimeout, Err: errNodeAllowance}
	default:
		a.streams[n] = &streamQuotaCharge{client, 1}
		a.update(client, 1, 0)
		return nil, nil
	}
	if use.waiting >= allowanceQueue*a.perClient || a.waiting >= allowanceQueue*a.perNode {
		return nil, err
	}
	a.update(client, 0, 1)
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed, err
}

func (a *preAdmissionQuota) dequeue(client netip.Prefix) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.update(client, 0, -1)
}

func (a *preAdmissionQuota) release(n StreamKey) {
	a.mu.Lock()
	defer a.mu.Unlock()
	share := a.streams[n]
	if share.refs--; share.refs == 0 {
		delete(a.streams, n)
		a.update(share.client, -1, 0)
	}
}

// update adds streams and waiting to a client's counts of open streams and queued requests. If streams is not 0, it
// wakes the queued requests. a.mu must be held.
func (a *preAdmissionQuota) update(client netip.Prefix, streams, waiting int) {
	use := a.clients[client]
	use.streams += streams
	use.waiting += waiting
	a.waiting += waiting
	if a.clients[client] = use; use == (clientQuotaUsage{}) {
		delete(a.clients, client)
	}
	if streams != 0 && a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// reserveFeed counts the start of the feed n toward v's pre-admission quota. Three cases are exempt, and get a nil
// release function: peer edges, which apply the quota to their own viewers; feeds that have been started; and
// configured sources, whose number the operator has chosen.
func (r *Registry) reserveFeed(ctx context.Context, v *proxy.Viewer, n StreamKey) (release func(), err error) {
	if v.Peer || r.lookup(n) != nil {
		return nil, nil
	}
	quota := r.quotaOf(n.Path)
	if quota == &r.allowances.pulls && r.IsSource(n.Path) {
		return nil, nil
	}
	return quota.acquire(ctx, v.Addr.Addr(), n)
}

// quotaOf returns the quota for starting the feed of path.
func (r *Registry) quotaOf(path string) *preAdmissionQuota {
	if _, _, isGroup := udp.ParseUDPXYPath(path); isGroup && r.IsSource(path) {
		return &r.allowances.groups
	}
	return &r.allowances.pulls
}

// ReserveVOD counts the opening of the VOD asset at path toward v's pre-admission quota, until release is called.
func (r *Registry) ReserveVOD(ctx context.Context, v *proxy.Viewer, path string) (release func(), err error) {
	if v.Peer {
		return func() {}, nil
	}
	return r.allowances.vod.acquire(ctx, v.Addr.Addr(), StreamKey{Path: path})
}

// releaseAllowance stops counting the feed toward the pre-admission quota of the client that started it.
func (f *Feed) releaseAllowance() {
	if f.allowance != nil {
		f.allowance()
	}
}

// IsAllowanceExceeded reports whether err refuses a request because too many streams are being opened.
func IsAllowanceExceeded(err error) bool {
	return errors.Is(err, errClientAllowance) || errors.Is(err, errNodeAllowance)
}
