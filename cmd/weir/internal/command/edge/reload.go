package edge

import (
	"context"
	"errors"
	"flag"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/admission"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/channellist"
	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/service"
	"weir/cmd/weir/internal/node/state"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/server/cluster"
	"weir/splitter"
)

// isReloadable reports whether a change of the flag takes effect without a restart.
func isReloadable(name string) bool {
	switch name {
	case "origin", "source", "push", "abr", "timeshift", "timeshift.export", "m3u", "log.level",
		"cache.media", "cache.stalled-playlist", "cache.prefetch", "cache.cookies", "rule", "origin.bandwidth":
		return true
	case "admission.ban", "admission.cluster":
		return false
	}
	return strings.HasPrefix(name, "admission.")
}

// A configReloader applies a changed configuration to a running edge.
type configReloader struct {
	log        *zap.Logger
	level      zap.AtomicLevel
	peers      *cluster.Cluster // nil without a cluster
	admission  *admission.Gate
	origins    *origin.Balancer
	lists      *channellist.Loader
	store      *state.Store
	modes      []reloadableMode
	splitter   *splitter.Splitter // nil without the splitter
	shared     *replicated.Map    // nil without cluster keys; it calls the reloader, so never change it with mu held
	isWatching bool               // -config.watch

	failure  atomic.Pointer[api.Alert]                     // of the last reload; nil if it succeeded
	disabled atomic.Pointer[map[string]api.DisabledSource] // by path; replaced, never modified
	rules    *atomic.Pointer[api.RuleConfig]

	sharedSettings atomic.Pointer[sharedSettings]

	mu            sync.Mutex // serializes changes, including their file I/O; viewers and metrics never wait for it
	reread        func() (*Config, error)
	validatePath  func(string) error // of a source, by the rules in effect
	inputs        cli.InputFiles     // as last read, even if they were invalid
	effective     map[string]effectiveFlag
	configured    origin.Options
	fixedSources  map[string]string // the targets in configured, by path
	unstable      map[string]bool   // the paths of the sources that are disabled or SDP files
	storedSources *entryTable
	storedPushes  *entryTable
	storedLadders *entryTable
}

// A reloadableMode is a mode, or the front, that can apply some of its flags without a restart.
type reloadableMode interface{ Change(*flag.FlagSet) }

// An effectiveFlag is a flag with the value that the edge is using.
type effectiveFlag struct {
	flag         *flag.Flag
	shown        string // the value without secrets
	source       string
	texts        []string // its values in the configuration file
	needsRestart bool     // the configuration has a newer value, which needs a restart
}

// isSame reports whether the flag f of another configuration has the same value. A flag.Func has none, so its texts
// count. Only those in the file can change.
func (e effectiveFlag) isSame(f *flag.Flag, c *Config) bool {
	if reflect.TypeOf(f.Value).Kind() == reflect.Func {
		return slices.Equal(e.texts, c.TextsInFile(f.Name))
	}
	return reflect.DeepEqual(e.flag.Value, f.Value) // String would hide passwords and options
}

// A reloadResult describes a reload.
type reloadResult struct {
	Changed  []string
	Restart  []string // changed, but not yet in effect
	Mistakes []string // if there are any, nothing was applied
	Warnings []string // values of the file that have no effect
}

// errInvalidConfig is returned by a reload that applied nothing.
var errInvalidConfig = errors.New("the configuration is invalid; keeping the previous one")

// reload rereads the command line, the environment and the configuration file, and applies the changes.
// It also fetches the channel lists.
func (r *configReloader) reload() (reloadResult, error) { return r.reloadWith(true) }

// reloadForUpgrade is like reload, but leaves unchanged channel lists alone. The new process fetches them at its start,
// and providers limit how often that may happen.
func (r *configReloader) reloadForUpgrade() {
	r.reloadWith(false) //nolint:errcheck // it logs its errors, and a new process reports them too
}

func (r *configReloader) reloadWith(fetchLists bool) (done reloadResult, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := service.ReloadClusterKeys(r.peers) // even if the configuration is invalid
	defer func() {
		if err = errors.Join(err, keys); err == nil {
			r.failure.Store(nil)
			return
		}
		r.log.Warn("configuration reload failed", zap.Error(err), zap.Strings("mistakes", done.Mistakes))
		r.failure.Store(&api.Alert{
			Kind: alert.ReloadFailed, Message: "configuration reload failed", Since: time.Now(),
			Error: strings.Join(append([]string{err.Error()}, done.Mistakes...), "; "),
		})
	}()
	if r.reread == nil { // weir demo
		return done, nil
	}
	next, err := r.reread()
	r.inputs = next.Inputs
	next.withholdFiles() // even if they take effect only later
	if done.Mistakes = next.allErrors(err); len(done.Mistakes) > 0 {
		return done, errInvalidConfig
	}
	if err := r.rereadTables(); err != nil {
		done.Mistakes = []string{err.Error()}
		return done, errInvalidConfig
	}
	next.rules.Aliases = r.rules.Load().Aliases
	next.rules.Ladders = r.rules.Load().Ladders
	done.Changed, done.Restart = r.compare(next)
	if err := r.apply(next, done.Changed); err != nil {
		return done, err
	}
	if fetchLists || slices.Contains(done.Changed, "m3u") {
		r.lists.Configure(*next.lists, listLoadTimeout)
	}
	r.recordEffective(next, done)
	r.log.Info("configuration reloaded", zap.Strings("changed", done.Changed))
	if len(done.Restart) > 0 {
		r.log.Warn("some changes take effect only after weir upgrade or a restart", zap.Strings("flags", done.Restart))
	}
	next.logWarnings(r.log)
	done.Warnings = next.Hidden()
	return done, nil
}

// watchInterval is how often -config.watch reads the files.
const watchInterval = time.Second

// watch implements -config.watch until ctx is done. It waits until two successive reads agree, because a file that is
// written in place is briefly empty, which is a valid configuration without any source.
func (r *configReloader) watch(ctx context.Context) {
	var previous cli.InputFiles
	for r.isWatching && proxy.Sleep(ctx, watchInterval) {
		r.mu.Lock()
		loaded := r.inputs
		r.mu.Unlock()
		current := loaded.Reread()
		if !maps.Equal(current, loaded) && maps.Equal(current, previous) {
			r.reload() //nolint:errcheck // reload logs its errors
		}
		previous = current
	}
}

// compare returns the changed flags: those that a reload applies, and those that need a restart.
func (r *configReloader) compare(next *Config) (changed, restart []string) {
	next.Flags.VisitAll(func(f *flag.Flag) {
		if r.effective[f.Name].isSame(f, next) {
			return
		}
		if isReloadable(f.Name) {
			changed = append(changed, f.Name)
		} else {
			restart = append(restart, f.Name)
		}
	})
	return changed, restart
}

func (r *configReloader) apply(next *Config, changed []string) error {
	if err := r.admission.Configure(*next.Admission); err != nil {
		return err
	}
	r.validatePath = next.validateSourcePath
	if err := r.applySources(*next.Origins); err != nil {
		return err
	}
	r.origins.Uplink().SetBandwidth(next.Origins.Bandwidth)
	for _, m := range r.modes {
		m.Change(next.Flags)
	}
	r.rules.Store(next.ruleConfig())
	if err := errors.Join(r.applyPushes(), r.applyLadders()); err != nil {
		return err
	}
	if slices.Contains(changed, "log.level") { // otherwise a level set through the admin API stays
		return r.level.UnmarshalText([]byte(next.LogLevel))
	}
	return nil
}

// changedLevel returns the log level if the admin API has changed it, and otherwise nil.
func (r *configReloader) changedLevel() *zapcore.Level {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.level.String() == r.effective["log.level"].flag.Value.String() {
		return nil
	}
	return new(r.level.Level())
}

// recordEffective stores the flag values that are in effect after a reload. A flag that needs a restart keeps its old
// value.
func (r *configReloader) recordEffective(next *Config, done reloadResult) {
	next.Flags.VisitAll(func(f *flag.Flag) {
		if slices.Contains(done.Restart, f.Name) {
			old := r.effective[f.Name]
			old.needsRestart = true
			r.effective[f.Name] = old
			return
		}
		r.effective[f.Name] = effectiveFlag{
			flag: f, shown: next.redactedValue(f), source: next.Source(f.Name), texts: next.TextsInFile(f.Name),
		}
	})
	r.recordSharedSettings(next)
}

// addReloader creates the node's reloader, and applies the configured sources.
func (n *Node) addReloader(c *Config, origins *origin.Balancer, level zap.AtomicLevel) error {
	r := &configReloader{
		log: n.log, level: level, peers: n.Peers, admission: n.admission, origins: origins, lists: n.lists,
		reread: c.reread, effective: map[string]effectiveFlag{}, isWatching: c.watch, inputs: c.Inputs,
		splitter: n.splitter, store: n.store, validatePath: c.validateSourcePath, rules: &n.rules,
	}
	r.storedSources = newEntryTable("source", state.Sources, func() error { return r.applySources(r.configured) })
	r.storedPushes = newEntryTable("push", state.Pushes, r.applyPushes)
	r.storedLadders = newEntryTable("ladder", state.Ladders, r.applyLadders)
	if n.cache != nil {
		r.modes = append(r.modes, n.cache)
	}
	if n.splitter != nil {
		r.modes = append(r.modes, n.splitter)
	}
	r.modes = append(r.modes, n.Front)
	r.recordEffective(c, reloadResult{})
	n.reloader = r
	r.disabled.Store(&map[string]api.DisabledSource{})
	return r.applySources(*c.Origins)
}

// handleHangup reloads the configuration on SIGHUP. Under systemd, it also starts a binary upgrade if the executable
// has changed or a changed flag needs a restart. That is safe there because systemd can track the new main process.
func (n *Node) handleHangup() error {
	done, err := n.reloader.reload()
	if err == nil && os.Getenv("NOTIFY_SOCKET") != "" && (len(done.Restart) > 0 || n.hasNewExecutable()) {
		n.upgrade() //nolint:errcheck // upgrade logs its errors, as does reload
	}
	return nil
}
