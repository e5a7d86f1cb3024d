package edge

import (
	"errors"
	"flag"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap"

	"weir/admission"
	"weir/cmd/weir/internal/service"
	"weir/passthrough"
	"weir/proxy/cluster"
)

// changeable reports whether a flag counts without a restart.
func isReloadable(name string) bool {
	switch name {
	case "origin", "splitter.source", "log.level", "cache.media", "cache.frozen", "cache.prefetch", "cache.cookies":
		return true
	case "admission.ban", "admission.cluster":
		return false
	}
	return strings.HasPrefix(name, "admission.")
}

// A reloader takes over a changed configuration while viewers play.
type reloader struct {
	log       *zap.Logger
	level     zap.AtomicLevel
	peers     *cluster.Cluster // nil: this node is alone
	admission *admission.Gate
	origins   *passthrough.Balancer
	modes     []reloadableMode

	mu            sync.Mutex // held by a change: there is one at a time
	reread        func() (*Config, error)
	effective     map[string]effectiveFlag
	configured    passthrough.OriginOptions
	storedSources sourceStore
}

// A changer is a mode of whose flags some count without a restart.
type reloadableMode interface{ Change(*flag.FlagSet) }

// An inForce is the value of a flag that counts now.
type effectiveFlag struct {
	flag         *flag.Flag
	source       string
	needsRestart bool // the configuration has another value, for the next start
}

// A reloaded is what a reload has done.
type reloadResult struct {
	Changed  []string `json:"changed"`
	Restart  []string `json:"need_restart"`       // changed, and not in force yet
	Mistakes []string `json:"mistakes,omitempty"` // if there are any, nothing has changed
}

// errMistakes is returned by a reload that has changed nothing.
var errInvalidConfig = errors.New("the configuration has mistakes, the one before goes on")

// reload reads the command line, the environment and the file again.
func (r *reloader) reload() (done reloadResult, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := service.ReloadClusterKeys(r.peers) // whatever else is wrong
	defer func() {
		if err = errors.Join(err, keys); err != nil {
			r.log.Warn("configuration not taken over", zap.Error(err), zap.Strings("mistakes", done.Mistakes))
		}
	}()
	if r.reread == nil { // a demonstration
		return done, nil
	}
	next, err := r.reread()
	if done.Mistakes = next.allErrors(err); len(done.Mistakes) > 0 {
		return done, errInvalidConfig
	}
	done.Changed, done.Restart = r.compare(next)
	if err := r.apply(next, done.Changed); err != nil {
		return done, err
	}
	r.recordEffective(next, done)
	r.log.Info("configuration taken over", zap.Strings("changed", done.Changed))
	if len(done.Restart) > 0 {
		r.log.Warn("some changes count after weir upgrade, or a restart", zap.Strings("flags", done.Restart))
	}
	next.WarnIgnored(r.log)
	return done, nil
}

// compare returns the flags that are not as they were.
func (r *reloader) compare(next *Config) (changed, restart []string) {
	changed, restart = []string{}, []string{}
	next.Flags.VisitAll(func(f *flag.Flag) {
		switch {
		case reflect.DeepEqual(r.effective[f.Name].flag.Value, f.Value): // their text may hide passwords and options
		case isReloadable(f.Name):
			changed = append(changed, f.Name)
		default:
			restart = append(restart, f.Name)
		}
	})
	return changed, restart
}

func (r *reloader) apply(next *Config, changed []string) error {
	if err := r.admission.Configure(*next.Admission); err != nil {
		return err
	}
	kept := r.storedSources
	if next.storedSources.file == kept.file {
		kept = next.storedSources // somebody may have edited the file
	}
	if err := r.origins.Configure(kept.mergeInto(*next.Origins)); err != nil {
		return err
	}
	r.configured, r.storedSources = *next.Origins, kept
	for _, m := range r.modes {
		m.Change(next.Flags)
	}
	if slices.Contains(changed, "log.level") { // else an operator's word counts
		return r.level.UnmarshalText([]byte(next.LogLevel))
	}
	return nil
}

// keep notes what is in force now.
func (r *reloader) recordEffective(next *Config, done reloadResult) {
	next.Flags.VisitAll(func(f *flag.Flag) {
		if slices.Contains(done.Restart, f.Name) {
			old := r.effective[f.Name]
			r.effective[f.Name] = effectiveFlag{old.flag, old.source, true}
			return
		}
		r.effective[f.Name] = effectiveFlag{flag: f, source: next.Source(f.Name)}
	})
}

// changes makes what takes over a changed configuration, and returns its routes.
func (n *Node) initReloader(c *Config, gate *admission.Gate, origins *passthrough.Balancer, level zap.AtomicLevel) map[string]http.HandlerFunc {
	r := &reloader{log: n.log, level: level, peers: n.Peers, admission: gate, origins: origins, reread: c.reread, effective: map[string]effectiveFlag{}, configured: *c.Origins, storedSources: c.storedSources}
	for _, p := range n.Parts {
		if m, ok := p.Part.(reloadableMode); ok {
			r.modes = append(r.modes, m)
		}
	}
	r.recordEffective(c, reloadResult{})
	n.reloader = r
	routes := r.routes()
	routes["POST /upgrade"] = n.serveUpgrade
	return routes
}

// reloads is for SIGHUP. Under systemd, which knows which process counts, a new one brings what a reload does not.
func (n *Node) handleHangup() error {
	done, err := n.reloader.reload()
	if err == nil && os.Getenv("NOTIFY_SOCKET") != "" && (len(done.Restart) > 0 || n.hasNewExecutable()) {
		n.upgrade() //nolint:errcheck // it has been logged, as what is wrong with a reload
	}
	return nil
}
