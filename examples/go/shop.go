package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"time"

	quorate "quorate/sdk/go"
)

const maxOrderBytes = 64 << 10

// events prints lines such as {"event": "lead-began", "token": 18432}.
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
	WorkMillis int // the item "work.millis"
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
	return writeJSON(w, map[string]any{"greeting": s.settings.Values().Greeting})
}

// restock runs on one replica at a time.
func (s shop) restock(w http.ResponseWriter, r *http.Request) error {
	held, err := s.q.Lock(r.Context(), "stock", quorate.Wait(10*time.Second))
	if err != nil {
		return err
	}
	defer held.Release()
	events.Info("restock-began", "token", held.Token())
	defer events.Info("restock-ended", "token", held.Token())
	if err := s.work(held.Context()); err != nil {
		return err
	}
	return writeJSON(w, map[string]any{"token": held.Token()})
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

// fulfil handles an order that any replica has accepted.
func (s shop) fulfil(ctx context.Context, message quorate.Message) error {
	if err := s.work(ctx); err != nil {
		return err
	}
	events.Info("order", "order", string(message.Value), "attempt", message.Attempt)
	return nil
}

// report runs while this replica leads.
func (s shop) report(ctx context.Context, term quorate.Held) error {
	events.Info("lead-began", "token", term.Token())
	<-ctx.Done()
	events.Info("lead-ended", "token", term.Token())
	return nil
}

// work stands for real work, which stops when the lock or the message is lost.
func (s shop) work(ctx context.Context) error {
	select {
	case <-time.After(time.Duration(s.settings.Values().WorkMillis) * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// An endpoint is a handler whose error becomes the response.
type endpoint func(http.ResponseWriter, *http.Request) error

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := e(w, r); errors.Is(err, quorate.ErrHeld) {
		http.Error(w, err.Error(), http.StatusConflict)
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func writeJSON(w http.ResponseWriter, body any) error {
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(body)
}
