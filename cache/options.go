package cache

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
)

// Values of -cache.media.
const (
	mediaAware  = "hls-aware"
	mediaOrigin = "origin"
)

// Options configure a Cache. Each field corresponds to a -cache.* flag.
type Options struct {
	// Memory is the size of the RAM tier in bytes. It covers bodies, headers and the chunks being sent to viewers. It
	// is reduced to fit the machine or container. Zero disables caching.
	Memory proxy.Bytes // default 512MiB
	// Dir is the directory of the disk tier, which one process uses exclusively. Empty disables the disk tier.
	Dir string
	// Disk is the size of the disk tier in bytes. It is required with Dir.
	Disk proxy.Bytes
	// Slice is the unit in which an object is fetched if its first request has a Range header.
	Slice proxy.Bytes // default 1MiB
	// Policy is the eviction policy: "popularity", "2q" or "lru".
	Policy string // default popularity
	// Media is "hls-aware" to choose lifetimes for playlists and segments, or "origin" to follow only RFC 9111.
	Media string // default hls-aware
	// Ignore lists, separated by commas, the query parameters that are removed from the key and from origin requests.
	Ignore string
	// Cookies keeps Set-Cookie in playlist and segment responses, which are then cached only if they are public.
	Cookies bool
	// Prefetch is how many segments are fetched ahead of a stream's viewers. Zero disables prefetching.
	Prefetch int // default 1
	// StalledPlaylist is the response for a live playlist that has not advanced for three target durations: "serve", or
	// "404" to make players fail over.
	StalledPlaylist string // default serve
	// Timeout is how long to wait for an origin's response header, and between body reads. Blocking playlist reloads
	// can take three target durations.
	Timeout time.Duration // default 30s
	// WriteTimeout is the write timeout for each MiB sent to a viewer. It does not apply to fast-path hits
	// (proxy.FastResponse), which the listener closes after 30 s without progress.
	WriteTimeout time.Duration // default 30s

	rules     *httprule.Set // may be nil
	maxLoaded int           // overrides loadedLimit in tests

	isDefaultTimeout bool // see forward.LastResortTimeout
}

const defaultWriteTimeout = 30 * time.Second

// Flags defines the cache's flags.
func Flags(fs *flag.FlagSet) builtin.Builder {
	o := &Options{Memory: 512 << 20, Slice: 1 << 20}
	fs.Var(&o.Memory, "cache.memory",
		"`size` of the RAM cache, reduced if it does not fit the machine or container. 0 disables caching")
	fs.StringVar(&o.Dir, "cache.dir", "",
		"`directory` of the disk cache, not shared with other processes. Requires -cache.disk")
	fs.Var(&o.Disk, "cache.disk", "`size` of the disk cache in -cache.dir, at least 16MiB")
	fs.Var(&o.Slice, "cache.slice",
		"`size` of the slices fetched from the origin for range requests: a power of two from 64KiB to 16MiB")
	fs.StringVar(&o.Policy, "cache.policy", "popularity", "eviction policy, `popularity|2q|lru`. popularity keeps the "+
		"most requested segments and titles, and writes only those to a full disk; 2q and lru write every miss")
	fs.StringVar(&o.Media, "cache.media", mediaAware, "caching rules for HLS and DASH, `hls-aware|origin`. "+
		"hls-aware gives media default lifetimes and caches live playlists for half a target duration, even with "+
		"no-cache; origin follows only the response headers")
	fs.StringVar(&o.Ignore, "cache.ignore-query", strings.Join(keys.DefaultIgnore, ","),
		"comma-separated query `parameters` to remove from the cache key and from shared fills, unless the "+
			"origin needs them; checks have them all; utm_* matches a prefix, and +name adds to the default")
	fs.BoolVar(&o.Cookies, "cache.cookies", false,
		"keep Set-Cookie in playlist and segment responses. They are then cached only if marked public")
	fs.IntVar(&o.Prefetch, "cache.prefetch", 1,
		"number of `segments` to fetch ahead of a stream's viewers, up to 8. 0 disables prefetching")
	fs.StringVar(&o.StalledPlaylist, "cache.stalled-playlist", "serve",
		"response, `serve|404`, for a live playlist that has not "+
			"advanced for three target durations. 404 lets players fail over to another source")
	fs.DurationVar(&o.Timeout, "cache.timeout", 30*time.Second, "timeout for an origin's response header and "+
		"between reads of its body. For LL-HLS, it must exceed three target durations. Unless this flag is set, "+
		"a header gets 60s if no other origin and no stale copy could answer")
	fs.DurationVar(&o.WriteTimeout, "cache.write-timeout", defaultWriteTimeout,
		"write timeout: a viewer that takes longer to receive "+
			"1 MiB is disconnected. Small objects served from RAM always use 30s without progress")
	return func(env builtin.Env) (proxy.Mode, error) {
		if env.Dry {
			return nil, o.Validate()
		}
		o.rules = httprule.Of(fs)
		o.isDefaultTimeout = !proxy.IsFlagSet(fs, "cache.timeout")
		return New(*o, env)
	}
}

// Validate returns an error that lists every invalid option by its flag name.
func (o *Options) Validate() error {
	var errs []error
	bad := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	bad(o.Memory != 0 && o.Memory < minMemory, "-cache.memory %v: must be 0, or 4MiB or more", o.Memory)
	bad(o.Slice < 64<<10 || o.Slice > 16<<20 || o.Slice&(o.Slice-1) != 0,
		"-cache.slice %v: must be 64KiB to 16MiB, a power of two", o.Slice)
	bad(o.Dir != "" && o.Disk == 0, "-cache.dir %s: requires -cache.disk, the size of the disk cache", o.Dir)
	bad(o.Dir != "" && o.Disk != 0 && o.Disk < 16<<20,
		"-cache.disk %v: -cache.dir needs it to be 16MiB or more", o.Disk)
	bad(o.Dir == "" && o.Disk != 0, "-cache.disk %v: requires -cache.dir", o.Disk)
	bad(!slices.Contains([]string{"popularity", "2q", "lru"}, o.Policy),
		"-cache.policy %s: must be popularity, 2q or lru", o.Policy)
	bad(o.Media != mediaAware && o.Media != mediaOrigin, "-cache.media %s: must be hls-aware or origin", o.Media)
	bad(o.StalledPlaylist != "serve" && o.StalledPlaylist != "404",
		"-cache.stalled-playlist %s: must be serve or 404", o.StalledPlaylist)
	bad(o.Prefetch < 0 || o.Prefetch > 8, "-cache.prefetch %d: must be 0 to 8", o.Prefetch)
	bad(o.Timeout < 100*time.Millisecond, "-cache.timeout %v: must be 100ms or more", o.Timeout)
	bad(o.WriteTimeout < 100*time.Millisecond, "-cache.write-timeout %v: must be 100ms or more", o.WriteTimeout)
	return errors.Join(errs...)
}

// slice returns the slice size in bytes.
func (o *Options) slice() int64 { return int64(o.Slice) }

// ignored returns the query parameters to remove.
func (o *Options) ignored() proxy.QueryFilter {
	return proxy.ParseQueryFilter(o.Ignore, strings.Join(keys.DefaultIgnore, ","))
}

// namedIgnored returns those that are not there by default.
func (o *Options) namedIgnored() proxy.QueryFilter {
	if o.Ignore == strings.Join(keys.DefaultIgnore, ",") {
		return nil
	}
	return proxy.ParseQueryFilter(o.Ignore, "")
}

// minMemory is the smallest RAM tier in bytes.
const minMemory = 4 << 20

// maxRAMTier returns the largest RAM tier for a machine with the given memory: half of it up to 1 GiB, and above that
// all but 512 MiB or an eighth, whichever is more. The rest is for the Go heap, sockets and the system.
func maxRAMTier(machine int64) int64 {
	return max(machine-min(machine/2, max(512<<20, machine/8)), minMemory)
}

// capMemory reduces o.Memory to fit a machine or container with have bytes, or 0 if that is unknown.
func (o *Options) capMemory(have int64, log *zap.Logger) {
	if have <= 0 || int64(o.Memory) <= maxRAMTier(have) {
		return
	}
	requested := o.Memory
	o.Memory = proxy.Bytes(maxRAMTier(have) &^ (1<<20 - 1))
	log.Warn("-cache.memory does not fit in the available memory and was reduced",
		zap.Stringer("asked", requested), zap.Stringer("memory", o.Memory), zap.Stringer("machine", proxy.Bytes(have)))
}

// options returns the current options, including changes from a reload.
func (c *Cache) options() *Options {
	if o := c.reloaded.Load(); o != nil {
		return o
	}
	return &c.opt
}

// Change applies -rule, -cache.media, -cache.stalled-playlist, -cache.prefetch and -cache.cookies from a validated flag
// set. Cached objects keep their lifetimes, unless a rule shortens them.
func (c *Cache) Change(fs *flag.FlagSet) {
	value := func(name string) any { return fs.Lookup(name).Value.(flag.Getter).Get() }
	o := c.opt
	o.Media, o.StalledPlaylist = value("cache.media").(string), value("cache.stalled-playlist").(string)
	o.Prefetch, o.Cookies = value("cache.prefetch").(int), value("cache.cookies").(bool)
	defer c.offload.Reset()
	defer c.store.table.removeExpired(time.Now().Add(uncacheableTTL)) // a new rule may make those keys cacheable
	o.rules = httprule.Of(fs)
	c.reloaded.Store(&o)
}
