package main

import (
	"context"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// These are the defaults of Quorate's SDK.
const (
	ttlSeconds     = 10
	attemptTimeout = 3 * time.Second
)

type etcdClient struct {
	*clientv3.Client
	mu      sync.Mutex
	session *concurrency.Session
}

func connectEtcd(ctx context.Context, _ string) locker {
	trust := transport.TLSInfo{TrustedCAFile: os.Getenv("QUORATE_CA_FILE")}
	c := &etcdClient{Client: must(clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Getenv("QUORATE"), ","),
		TLS:       must(trust.ClientConfig()),
		Logger:    zap.NewNop(),
	}))}
	c.Watch(ctx, configuration)
	return c.lock
}

func (c *etcdClient) lock(ctx context.Context, name string) (<-chan struct{}, func(), error) {
	attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	session, err := c.liveSession(attempt)
	if err != nil {
		return nil, nil, err
	}
	mutex := concurrency.NewMutex(session, name)
	release := func() {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		_ = mutex.Unlock(attempt) // Otherwise the key ends with its lease.
	}
	return session.Done(), release, mutex.Lock(attempt)
}

func (c *etcdClient) liveSession(ctx context.Context) (*concurrency.Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session != nil {
		select {
		case <-c.session.Done():
		default:
			return c.session, nil
		}
	}
	lease, err := c.Grant(ctx, ttlSeconds)
	if err != nil {
		return nil, err
	}
	c.session, err = concurrency.NewSession(c.Client, concurrency.WithLease(lease.ID))
	return c.session, err
}
