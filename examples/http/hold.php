#!/usr/bin/env php
<?php
// Holds a lock or leads an election, using only the standard library. Needs Linux for its clock.
//
// Usage: hold.php /v1/locks/nightly/claims '{"ttl":"30s","wait":"10s"}' STEPS

declare(strict_types=1);

final class Claim
{
    /** @var list<string> */
    private array $members;
    private string $path;
    private ?int $token = null;
    private float $timeout = 15;
    private float $due = 0;
    private float $deadline = INF;

    public function __construct(string $collection, private readonly string $body)
    {
        $this->members = explode(',', getenv('QUORATE') ?: 'http://127.0.0.1:2379');
        $this->path = $collection . '/' . bin2hex(random_bytes(16));
    }

    /**
     * Returns the fencing token once it's safe to work for another third of the TTL, and throws an
     * exception if the claim is lost. Call this before each step of your job.
     */
    public function confirm(): int
    {
        while (($sent = self::now()) >= $this->due) {
            if ($sent >= $this->deadline) {
                throw new RuntimeException('no member confirmed the claim in time');
            }
            $headers = $this->token === null ? [] : ["If-Match: \"$this->token\""];
            $timeout = min($this->timeout, $this->deadline - $sent);
            $claim = $this->request('PUT', $timeout, $this->body, $headers);
            if (isset($claim['token'])) {
                $this->token = $claim['token'];
                $this->due = $sent + $claim['keepalive_interval_ms'] / 1000;
                $this->deadline = $sent + $claim['client_deadline_ms'] / 1000;
                $this->timeout = ($this->due - $sent) / 3;
            }
        }
        return $this->token;
    }

    public function release(): void
    {
        for ($tries = 0; $tries < 5 && $this->request('DELETE', 3) === null; $tries++);
    }

    /** Unlike hrtime, the uptime keeps counting while the machine is suspended. */
    private static function now(): float
    {
        return (float) file_get_contents('/proc/uptime');
    }

    /**
     * Returns a member's response, or moves on to the next member and returns null.
     *
     * @param list<string> $headers
     * @return array<string, mixed>|null
     */
    private function request(string $method, float $timeout, string $body = '', array $headers = []): ?array
    {
        $headers[] = 'Content-Type: application/json';
        if ($token = getenv('QUORATE_TOKEN')) {
            $headers[] = 'Authorization: Bearer ' . trim($token);
        }
        if (($namespace = getenv('QUORATE_NAMESPACE')) !== false) {
            $headers[] = "Quorate-Namespace: $namespace";
        }
        $context = stream_context_create([
            'http' => [
                'method' => $method, 'header' => $headers, 'content' => $body,
                'timeout' => $timeout, 'ignore_errors' => true, 'follow_location' => false,
            ],
            'ssl' => array_filter(['cafile' => getenv('QUORATE_CA_FILE')]),
        ]);
        $text = @file_get_contents($this->members[0] . $this->path, context: $context);
        $head = $text === false ? [] : http_get_last_response_headers();
        // A proxy's own page has no Revision header.
        $status = preg_grep('/^revision:/i', $head) ? (int) explode(' ', $head[0])[1] : null;
        if ($status >= 400 && $status < 500 && !in_array($status, [408, 429], true)) {
            throw new RuntimeException($text);
        }
        if ($status >= 200 && $status < 300) {
            return json_decode($text ?: '{}', true);
        }
        $reason = $text === false ? error_get_last()['message'] : $status ?? 'no Revision header';
        error_log("{$this->members[0]}: $reason");
        $this->members[] = array_shift($this->members);
        usleep(200_000);
        return null;
    }
}

if (realpath($argv[0] ?? '') === __FILE__) {
    $claim = new Claim($argv[1], $argv[2]);
    try {
        for ($step = 0; $step < (int) $argv[3]; $step++) {
            echo "working with fencing token {$claim->confirm()}\n";
            usleep(100_000);
        }
    } catch (RuntimeException $error) {
        error_log($error->getMessage());
    } finally {
        $claim->release();
    }
    exit(isset($error) ? 1 : 0);
}
