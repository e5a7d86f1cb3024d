package origin

import (
	"encoding/json"
	"io"
	"net/http"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

var _ proxy.AdminProvider = (*Balancer)(nil)

// Admin implements proxy.Adminer. It is mounted behind the guard of proxy/admin, which asks for the
// token and turns away what another site's page sends. What it answers:
//
//	GET /list            the origins, as in Status
//	PUT /drain/NAME      sends nobody new there, and live feeds elsewhere in their turn: {"origins": N}
//	DELETE /drain/NAME   brings it back, slowly as after a failure
//
// NAME is as in the list. The name of a host with several addresses means all of them. This node alone
// heeds it, until it restarts.
func (b *Balancer) Admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", adminHelp)
	mux.HandleFunc("GET /list", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, b.Status()) })
	mux.HandleFunc("PUT /drain/{name...}", b.serveDrain)
	mux.HandleFunc("DELETE /drain/{name...}", b.serveDrain)
	return mux
}

func adminHelp(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, "GET list           the origins\n"+ //nolint:errcheck // the operator has left
		"PUT drain/NAME     sends nobody new to an origin\n"+
		"DELETE drain/NAME  brings it back\n")
}

func (b *Balancer) serveDrain(w http.ResponseWriter, r *http.Request) {
	name, on := r.PathValue("name"), r.Method == http.MethodPut
	n := b.drain(name, on, time.Now())
	if n == 0 {
		http.Error(w, "no origin has this name: see the list", http.StatusNotFound)
		return
	}
	b.log.Info("an operator changes whether an origin drains", zap.String("origin", name), zap.Bool("draining", on))
	writeJSON(w, map[string]int{"origins": n})
}

// drain returns how many origins have the name.
func (b *Balancer) drain(name string, on bool, now time.Time) (n int) {
	all := b.all()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, o := range all {
		if o.name != name && o.originConfig.name != name {
			continue
		}
		n++
		if o.agent.adminDrain && !on {
			o.health.Recovered = now
		}
		o.agent.adminDrain = on
	}
	return n
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v) //nolint:errcheck // the operator has left
}
