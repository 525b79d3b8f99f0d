package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"time"

	quorate "quorate/sdk/go"
)

const (
	stockKey       = "/shop/stock"
	reportKey      = "/shop/report"
	reportInterval = time.Second
	maxOrderBytes  = 64 << 10
)

// events logs one JSON object per line, like {"event": "lead-began", "token": 18432}.
var events = slog.New(slog.NewJSONHandler(os.Stdout, &slog.HandlerOptions{
	ReplaceAttr: func(_ []string, attribute slog.Attr) slog.Attr {
		if attribute.Key == slog.MessageKey {
			attribute.Key = "event"
		}
		return attribute
	},
}))

type settings struct {
	Greeting   string
	WorkMillis int // Set from "work.millis" in the configuration.
}

type shop struct {
	q        *quorate.Client
	settings quorate.Settings[settings]
}

func (s shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("GET /greeting", endpoint(s.greet))
	mux.Handle("POST /restock", endpoint(s.restock))
	mux.Handle("POST /orders", endpoint(s.order))
	return mux
}

func (s shop) greet(w http.ResponseWriter, _ *http.Request) error {
	return writeJSON(w, http.StatusOK, map[string]any{"greeting": s.settings.Values().Greeting})
}

func (s shop) restock(w http.ResponseWriter, r *http.Request) error {
	held, err := s.q.Lock(r.Context(), "stock", quorate.Wait(10*time.Second))
	if err != nil {
		return err
	}
	defer held.Release()
	events.Info("restock-began", "token", held.Token())
	stock, err := s.addStock(held.Context(), held)
	events.Info("restock-ended", "token", held.Token())
	// Release returns ErrLost if we lost the lock along the way. It's safe to call twice.
	if err := cmp.Or(held.Release(), err); err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, map[string]any{"stock": stock, "token": held.Token()})
}

func (s shop) addStock(ctx context.Context, held quorate.Held) (int, error) {
	stock, err := s.readStock(ctx)
	if err != nil {
		return 0, err
	}
	if err := s.work(ctx); err != nil {
		return 0, err
	}
	stock++
	// If we've lost the lock since the read, our count may be out of date. The fence makes Quorate
	// reject the write in that case.
	_, err = s.q.KV().Put(ctx, stockKey, []byte(strconv.Itoa(stock)), quorate.FencedBy(held))
	return stock, err
}

func (s shop) readStock(ctx context.Context) (int, error) {
	entry, err := s.q.KV().Get(ctx, stockKey)
	if err != nil || entry == nil {
		return 0, err
	}
	return strconv.Atoi(string(entry.Value))
}

func (s shop) order(w http.ResponseWriter, r *http.Request) error {
	order, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOrderBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return nil
	}
	if _, err := s.q.Queue("orders").Send(r.Context(), order); err != nil {
		return err
	}
	w.WriteHeader(http.StatusAccepted)
	return nil
}

func (s shop) fulfill(ctx context.Context, message quorate.Message) error {
	if err := s.work(ctx); err != nil {
		return err
	}
	events.Info("order", "order", string(message.Value), "attempt", message.Attempt)
	return nil
}

// lead writes reports until ctx is canceled, which happens when we lose leadership or shut down.
func (s shop) lead(ctx context.Context, term quorate.Held) error {
	events.Info("lead-began", "token", term.Token())
	defer events.Info("lead-ended", "token", term.Token())
	for {
		if err := s.writeReport(ctx, term); err != nil && ctx.Err() == nil {
			slog.Warn("failed to write the report", "error", err)
		}
		select {
		case <-time.After(reportInterval):
		case <-ctx.Done():
			return nil
		}
	}
}

func (s shop) writeReport(ctx context.Context, term quorate.Held) error {
	stock, err := s.readStock(ctx)
	if err != nil {
		return err
	}
	report := fmt.Appendf(nil, `{"stock":%d,"token":%d}`, stock, term.Token())
	// The fence keeps a former leader from overwriting a newer report.
	if _, err := s.q.KV().Put(ctx, reportKey, report, quorate.FencedBy(term)); err != nil {
		return err
	}
	events.Info("report", "stock", stock, "token", term.Token())
	return nil
}

// work simulates a slow job. Real work should also stop as soon as ctx is canceled.
func (s shop) work(ctx context.Context) error {
	select {
	case <-time.After(time.Duration(s.settings.Values().WorkMillis) * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// endpoint lets a handler return an error, which we turn into an HTTP response.
type endpoint func(http.ResponseWriter, *http.Request) error

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := e(w, r)
	if err == nil {
		return
	}
	// The server may reject a fenced write before the SDK notices the lock is gone.
	problem, ok := errors.AsType[*quorate.Problem](err)
	isStale := ok && problem.Code == "fencing-token-stale"
	status := http.StatusServiceUnavailable
	if isStale || errors.Is(err, quorate.ErrLost) {
		err = fmt.Errorf("lost the stock lock: %w", err)
	} else if errors.Is(err, quorate.ErrHeld) {
		status = http.StatusConflict
	}
	writeJSON(w, status, map[string]any{"error": err.Error()})
}

func writeJSON(w http.ResponseWriter, status int, body any) error {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	return json.NewEncoder(w).Encode(body)
}
