package cache

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cache/keys"
	"weir/proxy"
)

// What -cache.media may be.
const (
	mediaAware  = "hls-aware"
	mediaOrigin = "origin"
)

// Options are the flags of the cache.
type Options struct {
	// Memory is what the RAM tier holds, in bytes: bodies, headers, and what
	// viewers are just being sent. Too little makes hits rare; 0 stores nothing. What the machine,
	// or the container, has no room for is cut.
	Memory proxy.Bytes // default 512MiB
	// Dir is the folder of the disk tier, this process' own. Empty is none.
	Dir string
	// Disk is what the disk tier may take, in bytes. It must be set with Dir.
	Disk proxy.Bytes
	// Slice is the unit in which an object is fetched that is first asked for by
	// range. Little makes many requests, much fetches what nobody wants.
	Slice proxy.Bytes // default 1MiB
	// Policy says what goes when a tier is full: "2q", which a scan of things asked for once does not
	// empty, or "lru".
	Policy string // default 2q
	// Media is "hls-aware", which gives playlists and segments the lifetimes that
	// players need, or "origin", which does only what RFC 9111 says.
	Media string // default hls-aware
	// Ignore are query parameters that are neither part of the key nor sent to the origin.
	Ignore string
	// Cookies leaves Set-Cookie in playlists and segments; what has it is not stored unless it is public.
	Cookies bool
	// Prefetch is how many segments are fetched ahead of the viewers of a stream. 0 is none.
	Prefetch int // default 1
	// Frozen is what is done with a live playlist that has not moved for three
	// target durations: "serve" it, or "404", so that players look for another
	// source.
	Frozen string // default serve
	// Timeout is how long an origin may be silent, before its header or between bytes. Little
	// refuses slow origins and low-latency playlists, which block for up to three target durations.
	Timeout time.Duration // default 30s
	// Lag is how long a viewer may take for a piece of up to 1 MiB. It is not for
	// answers at hand (proxy.Hit): who takes none of those for 30 s the front closes.
	Lag time.Duration // default 30s

	maxLoaded int // see knownMost; for tests
}

// Flags declares the cache's flags; it is the mode's proxy.Register.
func Flags(fs *flag.FlagSet) proxy.ModeBuilder {
	o := &Options{Memory: 512 << 20, Slice: 1 << 20}
	fs.Var(&o.Memory, "cache.memory", "`size` of the RAM tier. Too little makes hits rare, too much takes RAM from everything else. It is cut to what the machine or the container has room for. 0: nothing is stored")
	fs.StringVar(&o.Dir, "cache.dir", "", "`folder` of the disk tier, for this process only. Empty: no disk tier")
	fs.Var(&o.Disk, "cache.disk", "`size` of the disk tier, 16MiB or more. It is needed with -cache.dir")
	fs.Var(&o.Slice, "cache.slice", "`size` of the pieces in which a file is fetched if its first request has a range: a power of two from 64KiB to 16MiB. Small pieces make many requests to the origin. Large ones fetch more than viewers want")
	fs.StringVar(&o.Policy, "cache.policy", "2q", "`2q|lru`: what leaves when a tier is full. 2q keeps what is asked for repeatedly when many things are asked for once")
	fs.StringVar(&o.Media, "cache.media", mediaAware, "`hls-aware|origin`: who decides how long playlists, MPDs and segments live. hls-aware goes by what players need: a live playlist or MPD lives for half a target duration, 250ms to 3s, unless the origin says no-store or private. Nothing else lives longer than the origin says. origin goes by its header alone")
	fs.StringVar(&o.Ignore, "cache.ignore-query", strings.Join(keys.DefaultIgnore, ","), "query `parameters` that make no difference, between commas (utm_* is a prefix). They are no part of the key, and the origin does not see them. +name adds to the default. Empty: none, for origins that check tokens by themselves")
	fs.BoolVar(&o.Cookies, "cache.cookies", false, "leave Set-Cookie in playlists and segments. Such answers are stored only if the origin says public")
	fs.IntVar(&o.Prefetch, "cache.prefetch", 1, "`segments` to fetch ahead of the viewers of a stream. Many fetch what nobody may want. 0: none")
	fs.StringVar(&o.Frozen, "cache.frozen", "serve", "`serve|404`: the answer for a live playlist that has not moved for three target durations. 404 makes players look for another source")
	fs.DurationVar(&o.Timeout, "cache.timeout", 30*time.Second, "how long an origin may be silent. Low-latency playlists wait for up to three target durations, and a shorter time refuses them")
	fs.DurationVar(&o.Lag, "cache.lag", 30*time.Second, "how long a viewer may take for a piece of up to 1 MiB before the connection is closed. Too little cuts viewers on bad lines, too much lets dead ones hold memory. For small objects out of RAM it is always 30s without taking any of it")
	return func(env proxy.Env) (proxy.Mode, error) {
		if env.Dry {
			return nil, o.Validate()
		}
		return New(*o, env)
	}
}

// Validate reports all mistakes at once, each with its flag.
func (o *Options) Validate() error {
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(o.Memory != 0 && o.Memory < minMemory, "-cache.memory %v: must be 0, or 4MiB or more", o.Memory)
	bad(o.Slice < 64<<10 || o.Slice > 16<<20 || o.Slice&(o.Slice-1) != 0, "-cache.slice %v: must be 64KiB to 16MiB, a power of two", o.Slice)
	bad(o.Dir != "" && o.Disk < 16<<20, "-cache.disk %v: -cache.dir needs it to be 16MiB or more", o.Disk)
	bad(o.Dir == "" && o.Disk != 0, "-cache.disk %v: there is no -cache.dir", o.Disk)
	bad(o.Policy != "2q" && o.Policy != "lru", "-cache.policy %s: must be 2q or lru", o.Policy)
	bad(o.Media != mediaAware && o.Media != mediaOrigin, "-cache.media %s: must be hls-aware or origin", o.Media)
	bad(o.Frozen != "serve" && o.Frozen != "404", "-cache.frozen %s: must be serve or 404", o.Frozen)
	bad(o.Prefetch < 0 || o.Prefetch > 8, "-cache.prefetch %d: must be 0 to 8", o.Prefetch)
	bad(o.Timeout < 100*time.Millisecond, "-cache.timeout %v: must be 100ms or more", o.Timeout)
	bad(o.Lag < 100*time.Millisecond, "-cache.lag %v: must be 100ms or more", o.Lag)
	return errors.Join(errs...)
}

// slice is the unit in bytes.
func (o *Options) slice() int64 { return int64(o.Slice) }

// ignored are the parameters that are dropped from queries.
func (o *Options) ignored() proxy.QueryFilter {
	return proxy.ParseQueryFilter(o.Ignore, strings.Join(keys.DefaultIgnore, ","))
}

// leastMemory is the smallest RAM tier, in bytes.
const minMemory = 4 << 20

// fitting returns how much of a machine's memory the RAM tier may take: half of it, and where there is
// more than 1 GiB all but 512 MiB or an eighth. The rest is for Go's heap, for sockets, and for the system.
func maxRAMTier(machine int64) int64 {
	return max(machine-min(machine/2, max(512<<20, machine/8)), minMemory)
}

// fit cuts a size that the machine, or the container, has no room for. have is 0 where it is not known.
func (o *Options) capMemory(have int64, log *zap.Logger) {
	if have <= 0 || int64(o.Memory) <= maxRAMTier(have) {
		return
	}
	requested := o.Memory
	o.Memory = proxy.Bytes(maxRAMTier(have) &^ (1<<20 - 1))
	log.Warn("-cache.memory is more than there is room for, and has been cut",
		zap.Stringer("asked", requested), zap.Stringer("memory", o.Memory), zap.Stringer("machine", proxy.Bytes(have)))
}

// options are those that hold now, as far as they can change while the cache runs.
func (c *Cache) options() *Options {
	if o := c.reloaded.Load(); o != nil {
		return o
	}
	return &c.opt
}

// Change takes over -cache.media, -cache.frozen, -cache.prefetch and -cache.cookies out of flags
// that have been validated. What is stored stays, with the lifetime that it has.
func (c *Cache) Change(fs *flag.FlagSet) {
	value := func(name string) any { return fs.Lookup(name).Value.(flag.Getter).Get() }
	o := c.opt
	o.Media, o.Frozen = value("cache.media").(string), value("cache.frozen").(string)
	o.Prefetch, o.Cookies = value("cache.prefetch").(int), value("cache.cookies").(bool)
	c.reloaded.Store(&o)
}
