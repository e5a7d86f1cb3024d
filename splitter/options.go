package splitter

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/sys/host"
	"weir/proxy/sys/tcp"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/protocol"
	"weir/splitter/internal/transport/multicast"
	"weir/splitter/internal/web"
)

// Options are the splitter's flags. Each protocol declares its own flags.
type Options struct {
	// UDP is the address of the RTP and RTCP port pair for UDP viewers. The port must be even. Empty disables UDP.
	UDP string // default :8000
	// Multicast is the address range from which each live stream gets a group when an RTSP viewer requests multicast.
	// Empty disables multicast.
	Multicast string
	// MulticastTTL is the IP time-to-live of multicast packets.
	MulticastTTL int // default 1, the local network
	// MulticastInterface is the network interface for multicast. If it is empty, the routing table decides.
	MulticastInterface string
	// Push lists the push targets as PATH=URL#option,option, separated by spaces.
	Push string
	// Publish lists the paths below which encoders may publish as PATH#fallback=PATH, separated by spaces. The option
	// may be left out.
	Publish string
	// ABR lists the ladders for adaptive bit rate as PATH=MEMBER,MEMBER, separated by spaces.
	ABR string
	// Timeshift lists how much of the past of the streams at and below a path is kept as PATH=DURATION, separated by
	// spaces.
	Timeshift string
	// TimeshiftDir is the directory of those recordings. Empty disables time-shift.
	TimeshiftDir string
	// TimeshiftDisk limits the size of that directory.
	TimeshiftDisk proxy.Bytes // default 10GiB
	// TimeshiftExport lists the directories in which broadcasts are kept as PATH=DIRECTORY, separated by spaces.
	TimeshiftExport string
	// Linger is how long a stream is still pulled from its origin after the last viewer leaves, so that a returning
	// viewer needs no new origin connection.
	Linger time.Duration // default 10s
	// ReconnectTimeout is how long viewers stay connected while their source is down.
	ReconnectTimeout time.Duration // default 30s
	// Failback is how long a source's preferred URL must deliver media before the stream returns to it from a backup.
	// Zero stays with the backup while it works.
	Failback time.Duration // default 30s
	// WriteTimeout is how long a viewer may accept no data before it is disconnected.
	WriteTimeout time.Duration // default 5s
	// Start selects what a new RTSP viewer gets first:
	//
	//   - instant: the GOP cache with compressed timestamps, so that the player is at the live edge at once
	//   - burst: the GOP cache with its original timestamps, which leaves the player behind by the age of the keyframe
	//   - keyframe: nothing until the next keyframe
	//
	// MPEG-TS and streams with several video tracks use burst instead of instant.
	Start string // default instant
	// GOPCache limits the GOP caches of all feeds together; those of feeds without viewers are dropped first. Zero leaves
	// only the limit per feed. Other values must be at least 16 MiB, or new viewers might never get a keyframe.
	GOPCache proxy.Bytes // default 512MiB
	// Timeout is how long an origin may take for each response, and how long it may send no media. Describing a stream
	// may take twice as long in total, and so may starting it.
	Timeout time.Duration // default 5s
	// Transport is how media is pulled from RTSP origins: tcp, udp, or auto, which falls back to TCP if no UDP packet
	// arrives within three seconds. Under TLS it is always tcp.
	Transport string // default tcp
	// Strict allows failover only to a source with the same video parameter sets. Otherwise new parameter sets are sent
	// in band.
	Strict bool
	// Ignore lists the query parameters that do not distinguish streams, separated by commas.
	Ignore string // default: the value of -cache.ignore-query
	// startTimeout is pull.Config.StartTimeout. It is zero if the operator has chosen Timeout.
	startTimeout time.Duration
	// burstTimeout is pull.Config.BurstTimeout. It is zero if the operator has chosen Timeout.
	burstTimeout time.Duration
	// earlyTimeout is how long an RTMP or FLV viewer waits for a stream to start at an RTMP origin.
	earlyTimeout time.Duration
	// lacksRelay reports that no later mode relays RTSP sessions.
	lacksRelay bool
	// rules is the value of -rule, or nil.
	rules *httprule.Set
	// Index is on or off. If it is on, "/" lists the streams that the viewer may watch.
	Index string // default on
	// Posters lists the images that live players show while there is no video, as PATH=FILE, separated by spaces.
	Posters string
	// EmbedSites lists the sites that may embed the players, separated by commas or spaces. Empty allows all.
	EmbedSites string
	// FFmpeg is the program that converts keyframes to JPEG. It must accept ffmpeg's arguments. Empty disables JPEG
	// snapshots.
	FFmpeg string // default ffmpeg
	// AudioConversions limits the processes of FFmpeg that convert audio. 0 turns conversion off, and -1 derives the
	// limit from the host's cores and memory.
	AudioConversions int // default -1
	// protocols holds the flags that the protocols declare.
	protocols *protocol.Flags
}

// Flags declares the splitter's flags. The library that its result gets may be nil.
func Flags(fs *flag.FlagSet) func(builtin.Env, *VODLibrary) (proxy.Mode, error) {
	o := &Options{protocols: new(protocol.Flags)}
	o.GOPCache, o.TimeshiftDisk = proxy.Bytes(max(host.Budget(512<<20), flow.MinCacheBytes)), 10<<30
	o.declareInputFlags(fs)
	o.declareOutputFlags(fs)
	o.declareTimeshiftFlags(fs)
	batchFrom := fs.Uint("splitter.batch-from", 16,
		"`number` of RTMP and RTSP inputs from which their reads are batched, which saves CPU and adds about 8ms. "+
			"0 never batches")
	o.protocols.Declare(fs)
	return func(env builtin.Env, library *VODLibrary) (proxy.Mode, error) {
		if env.Dry {
			return nil, o.Validate()
		}
		if f := fs.Lookup("origin.strict"); f != nil { // declared by the origins, and shared with the relay
			o.Strict = f.Value.String() == "true"
		}
		if f := fs.Lookup("cache.ignore-query"); f != nil {
			o.Ignore = strings.Join(proxy.ParseQueryFilter(f.Value.String(), f.DefValue), ",")
		}
		if f := fs.Lookup("mode"); f != nil {
			o.lacksRelay = !strings.Contains(f.Value.String(), "passthrough")
		}
		if !proxy.IsFlagSet(fs, "splitter.timeout") {
			o.startTimeout = 2 * o.Timeout
			o.burstTimeout = 3 * o.Timeout
		}
		if f := fs.Lookup("rtsp"); f != nil && f.Value.String() == "" && !proxy.IsFlagSet(fs, "splitter.udp") {
			o.UDP = "" // RTSPS, HTTP tunnels and other edges carry the media in their connections
		}
		o.rules = httprule.Of(fs)
		tcp.SetBatchThreshold(int(min(*batchFrom, math.MaxInt32)))
		return newSplitter(*o, env, library)
	}
}

func (o *Options) declareInputFlags(fs *flag.FlagSet) {
	fs.Var((*pathList)(&o.Publish), "publish",
		"`PATH` at and below which encoders may publish, such as /live/; repeatable. With #fallback=PATH, viewers see "+
			"that stream or looped VOD asset while no encoder delivers. With #origin, each encoder is forwarded to an "+
			"RTMP -origin")
	fs.Var((*pathList)(&o.ABR), "abr",
		"`PATH=MEMBER,MEMBER` serves 2 to 9 live streams as one with adaptive bit rate, such as "+
			"/cam/door=/cam/door-main,/cam/door-sub or '/live/*=/live/*_{1080,720,360}'; repeatable")
	fs.DurationVar(&o.Linger, "splitter.linger", 10*time.Second,
		"how long a stream is still pulled after its last viewer has left")
	fs.DurationVar(&o.ReconnectTimeout, "splitter.reconnect-timeout", 30*time.Second,
		"how long viewers stay connected while their source is down")
	fs.DurationVar(&o.earlyTimeout, "splitter.early-timeout", time.Minute,
		"how long an RTMP or FLV viewer waits for a stream to start at an RTMP origin; 0 refuses it like other viewers")
	fs.DurationVar(&o.Failback, "splitter.failback", 30*time.Second,
		"how long a preferred URL, publisher or rendition must deliver media before the stream returns to "+
			"it from a backup. 0 stays with the backup while it works")
	fs.DurationVar(&o.Timeout, "splitter.timeout", 5*time.Second,
		"how long an origin may take to respond, or send no media, before the edge reconnects. Unless this is set, "+
			"the last RTSP origin to be tried gets twice as long to start, and a continuous HTTP source without an "+
			"alternative may be silent for 15s until it has delivered steadily for 15s")
	fs.StringVar(&o.Transport, "splitter.transport", "tcp",
		"`tcp|udp|auto` is the RTSP transport for pulls from origins. auto tries UDP, and falls back to TCP after "+
			"3s")
}

func (o *Options) declareOutputFlags(fs *flag.FlagSet) {
	fs.StringVar(&o.UDP, "splitter.udp", ":8000",
		"`address` of the RTP port for RTSP viewers over UDP. The port must be even; RTCP uses the next one. Empty "+
			"disables UDP, and is the default if -rtsp is empty")
	fs.StringVar(&o.Multicast, "splitter.multicast", "",
		"address `range` for RTSP multicast, such as 239.20.0.0/16. Each live stream gets one group. Empty disables"+
			" multicast")
	fs.IntVar(&o.MulticastTTL, "splitter.multicast-ttl", 1,
		"IP time-to-live of multicast packets. 1 keeps them on the local network")
	fs.StringVar(&o.MulticastInterface, "splitter.multicast-interface", "",
		"`name` of the network interface for multicast. Empty uses the routing table")
	fs.Var((*pushList)(&o.Push), "push",
		"`PATH=URL` sends a stream continuously, such as /live/cam=udp://239.1.1.1:5004; repeatable. rtmp://, "+
			"rtmps:// and srt:// publish to a server, also from /live/* to a URL with a *. udp:// is MPEG-TS and "+
			"rtp:// is MPEG-TS in RTP. "+protocol.PushOptions().Usage())
	fs.DurationVar(&o.WriteTimeout, "splitter.write-timeout", 5*time.Second,
		"how long a viewer may accept no data before it is disconnected")
	fs.StringVar(&o.Start, "splitter.start", flow.StartInstant,
		"`instant|burst|keyframe` selects how a new RTSP viewer starts. instant sends the GOP cache fast-forwarded "+
			"to the live edge, burst sends it with its original timestamps, and keyframe waits for the next keyframe")
	fs.Var(&o.GOPCache, "gop-cache",
		"memory limit in `bytes` for the GOP caches of all streams, at least 16MiB. 0 leaves only the limit of "+
			"16MiB per stream")
	fs.StringVar(&o.Index, "front.index", "on",
		"`on|off`: list the live streams that a viewer may watch at / and in /playlist.m3u, and the files "+
			"of local VOD folders")
	fs.Var((*entryList)(&o.Posters), "front.poster",
		"`PATH=FILE` is an image that the players of the live streams at and below PATH show while there is no "+
			"video, such as /live/=poster.jpg; repeatable")
	fs.Var((*entryList)(&o.EmbedSites), "front.embed-site",
		"a `site` whose pages may embed the players, such as https://example.com or *.example.com; repeatable. "+
			"Without one, all may")
	fs.StringVar(&o.FFmpeg, "ffmpeg", "ffmpeg",
		"path of the ffmpeg `program` that makes snapshot.jpg, and converts audio that would not play")
	fs.IntVar(&o.AudioConversions, "splitter.audio-conversions", -1,
		"maximum `number` of ffmpeg processes that convert audio. 0 turns conversion off, and -1 allows 10 per core, "+
			"but only one per 64 MiB of memory")
}

func (o *Options) declareTimeshiftFlags(fs *flag.FlagSet) {
	fs.Var((*entryList)(&o.Timeshift), "timeshift",
		"`PATH=DURATION` keeps that much of the past of the live streams at and below PATH, such as /tv/=2h, and "+
			"pulls them even without viewers; repeatable. The longest PATH applies, and 0 exempts it. Requires "+
			"-timeshift.dir")
	fs.StringVar(&o.TimeshiftDir, "timeshift.dir", "",
		"`directory` of the time-shift recordings, such as /var/lib/weir/timeshift. Each edge needs its own")
	fs.Var(&o.TimeshiftDisk, "timeshift.disk",
		"`size` limit of -timeshift.dir, at least 1MiB. If the windows need more, all become shorter. An hour of "+
			"4 Mbit/s takes 1.7GiB")
	fs.Var((*entryList)(&o.TimeshiftExport), "timeshift.export",
		"`PATH=DIRECTORY` writes each broadcast of the time-shifted streams at and below PATH to a file that stays, "+
			"when it ends and hourly, such as /live/=/var/lib/weir/events; repeatable")
}

// An entryList is a repeatable flag.
type entryList string

// String implements flag.Value.
func (l *entryList) String() string { return string(*l) }

// Set implements flag.Value.
func (l *entryList) Set(s string) error {
	*l = entryList(strings.TrimSpace(string(*l) + " " + s))
	return nil
}

// A pathList is an entryList whose entries are made of paths.
type pathList entryList

// String implements flag.Value.
func (l *pathList) String() string { return string(*l) }

// Set implements flag.Value.
func (l *pathList) Set(s string) error { return (*entryList)(l).Set(pathrule.EscapeSpaces(s)) }

// A pushList is an entryList with secrets.
type pushList entryList

// String implements flag.Value. It leaves out stream keys.
func (l *pushList) String() string { return protocol.RedactPushes(string(*l)) }

// Set implements flag.Value.
func (l *pushList) Set(s string) error { return (*entryList)(l).Set(s) }

// Options implements pathrule.Flag.
func (*pushList) Options() pathrule.Options { return protocol.PushOptions() }

// Validate returns all invalid options in one error, each with the name of its flag.
func (o *Options) Validate() error {
	errs := []error{o.protocols.Validate(), o.validateTimeshift(), o.validateExport()}
	bad := func(flag string, v any, want string) {
		errs = append(errs, fmt.Errorf("%s %v: must be %s", flag, v, want))
	}
	check := func(flag string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %w", flag, err))
		}
	}
	if o.Multicast != "" {
		check("-splitter.multicast:", errorOf(multicast.ParseGroups(o.Multicast)))
		check("-splitter.multicast-ttl:", multicast.SocketConfig{TTL: o.MulticastTTL}.Validate())
	}
	check("-push", errorOf(protocol.ParsePushes(o.Push)))
	check("-publish", errorOf(publish.ParseRules(o.Publish)))
	check("-abr", errorOf(live.ParseLadderRules(o.ABR)))
	check("-front.poster", errorOf(web.ParsePosters(o.Posters)))
	check("-front.embed-site", errorOf(web.ParseEmbedSites(o.EmbedSites)))
	if o.Linger < 0 {
		bad("-splitter.linger", o.Linger, "0 or more")
	}
	if o.AudioConversions < -1 {
		bad("-splitter.audio-conversions", o.AudioConversions, "-1 or more")
	}
	if o.earlyTimeout < 0 {
		bad("-splitter.early-timeout", o.earlyTimeout, "0 or more")
	}
	if o.ReconnectTimeout < 0 {
		bad("-splitter.reconnect-timeout", o.ReconnectTimeout, "0 or more")
	}
	if o.Failback != 0 && o.Failback < 100*time.Millisecond {
		bad("-splitter.failback", o.Failback, "0, or 100ms or more")
	}
	if o.WriteTimeout < 100*time.Millisecond {
		bad("-splitter.write-timeout", o.WriteTimeout, "100ms or more")
	}
	if o.Timeout < 100*time.Millisecond {
		bad("-splitter.timeout", o.Timeout, "100ms or more")
	}
	if o.GOPCache != 0 && o.GOPCache < flow.MinCacheBytes {
		bad("-gop-cache", o.GOPCache, "0, or 16MiB or more")
	}
	switch o.Start {
	case flow.StartInstant, flow.StartBurst, flow.StartKeyframe:
	default:
		bad("-splitter.start", o.Start, "instant, burst or keyframe")
	}
	if o.Index != "" && o.Index != "on" && o.Index != "off" {
		bad("-front.index", o.Index, "on or off")
	}
	switch o.Transport {
	case "tcp", "udp", "auto":
	default:
		bad("-splitter.transport", o.Transport, "tcp, udp or auto")
	}
	return errors.Join(errs...)
}

func errorOf[T any](_ T, err error) error { return err }
