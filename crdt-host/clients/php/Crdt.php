<?php
// A client for crdt-host. It needs PHP 8.1 with curl. docs/http/clients.md describes the calls, sessions and errors.
// The methods are get, put, create, claim, change, delete and find.
//
// `require` this file, create one instance per incoming request, and set its cookie before any output:
//
//     $db = new Crdt(['http://127.0.0.1:8080'], getenv('CRDT_TOKEN') ?: '', $_COOKIE['db'] ?? '');
//     try {
//         $db->create('posts/7', ['title' => 'Tea', 'author' => 'ann']);
//         $db->change('posts/7', [['op' => 'add', 'at' => Crdt::pointer('views'), 'amount' => 1]]);
//         $posts = $db->find('posts/', ['author' => 'ann'], sort: '-views', limit: 20)->docs;
//     } finally {
//         setcookie('db', $db->cookie(), ['path' => '/', 'httponly' => true, 'samesite' => 'Lax']);
//     }
//     echo htmlspecialchars($posts[0]->value->title);
//
// - Write an empty object as `new stdClass()`, because PHP encodes `[]` as a list.
// - Each instance starts with the first host. If that host is paused, each request takes 12 seconds longer, unless you
//   use a load balancer with health checks.
// - During an outage, the class writes empty marker files named `crdt-…` to the temporary directory. They let a
//   partitioned region probe the other hosts once every five seconds instead of on each request.
// - The class has no `update`. Use `change` with a `set` operation for each changed field.

class Refused extends Exception {} // nothing was written; the code is the status
class Unavailable extends Exception {
    public function __construct(string $text, public bool $unsure, public ?string $key = null) { parent::__construct($text); }
}
class Unconfirmed extends Unavailable {} // written, but not yet stored or copied

/** The results of one pass over the hosts. */
final class CrdtRound {
    public array $declined = []; // the URLs of isolated hosts that have left the request to a linked one
    public array $starting = []; // those of them that are not ready
    public ?object $away = null; // the last answer with that reason
    public ?object $fallback = null; // "missing" or "sold out" from an isolated host; it holds unless another host knows more
    public bool $needsAbsentMember = false;
    public bool $isBusy = false;

    public function __construct(public bool $prefersLinked) {}
}

final class Crdt {
    private array $tokens = []; // by the name in Base64, with the oldest first
    private array $ranks = []; // by the URL: 1 for a busy host, and more the longer a host is silent
    private bool $keepsSession = false; // whether a host has refused the last request for another reason than a token

    public function __construct(private array $urls, private string $token, mixed $cookie = '', private float $timeout = 30) {
        foreach (explode('~', is_string($cookie) && strlen($cookie) <= 2000 ? $cookie : '') as $entry) {
            if (!preg_match('/^([\w-]{2,340})\.(.*)$/D', $entry, $part)) continue;
            $name = self::bytes($part[1]);
            if (preg_match('//u', $name)) $this->remember($name, $part[2]);
        }
    }

    public function cookie(): string {
        return implode('~', array_map(fn ($name, $token) => "$name.$token", array_keys($this->tokens), $this->tokens));
    }

    public static function pointer(string|int ...$steps): string {
        return implode(array_map(fn ($step) => '/' . strtr((string) $step, ['~' => '~0', '/' => '~1']), $steps));
    }

    public function get(string $name): mixed {
        $answer = $this->document('GET', $name, allow: 404);
        return $answer->status === 404 ? null : $answer->body;
    }

    public function put(string $name, mixed $value, mixed ...$options): void {
        $this->write('PUT', $name, $value, [], [], ...$options);
    }

    public function create(string $name, mixed $value, mixed ...$options): bool {
        return $this->write('PUT', $name, $value, ['if-none-match' => '*'], [], ...$options);
    }

    public function claim(string $name, mixed $value, mixed ...$options): bool {
        return $this->write('PUT', $name, $value, [], ['unique' => 'true'], ...$options);
    }

    public function change(string $name, array $operations, bool $upsert = false, mixed ...$options): bool {
        return $this->write('POST', $name, $operations, $upsert ? [] : ['if-match' => '*'], [], ...$options);
    }

    /** Deletes the present document of a name, and never a later one. */
    public function delete(string $name): void {
        $deletions = fn ($answer) => ($token = self::bytes($answer->session)) && $token[4] === "\x0c" ? substr($token, 5, 6) : '';
        [$end, $lost] = [microtime(true) + $this->timeout, false];
        $first = $read = $this->document('GET', $name, allow: 404, end: $end);
        while (strcmp($deletions($read), $deletions($first)) <= 0 && !($lost && $first->status === 404)) {
            // The session token matches the document of the read, whatever its value.
            $tags = ($read->headers['etag'] ?? '') . ", \"$read->session\"";
            $condition = $read->status === 404 ? ['if-none-match' => '*'] : ['if-match' => $tags];
            try {
                $read = $this->document('DELETE', $name, null, $condition, [], 412, $read->session, $end);
                if ($read->status === 200) return;
            } catch (Unavailable $error) {
                if ($error instanceof Unconfirmed || !$error->unsure && !$lost) throw $error;
                $lost = true;
                usleep(100_000);
            }
            try {
                $read = $this->document('GET', $name, allow: 404, after: $read->session, end: $end);
            } catch (Unavailable $error) {
                throw $lost ? new Unavailable("$name may have been deleted, but no host confirms that", true) : $error;
            }
        }
        $this->remember($name, $read->session);
    }

    /** Returns `docs`, `bookmark`, and `incomplete` for a host that lacks documents. Each field of `$equal` must have its value. */
    public function find(string $prefix, array $equal, ?string $sort = null, int $limit = 25, ?string $bookmark = null): object {
        $query = ['prefix' => $prefix, 'selector' => new stdClass(), 'limit' => $limit] + array_filter(['bookmark' => $bookmark]);
        foreach ($equal as $field => $value) $query['selector']->{self::pointer(...explode('.', $field))} = ['$eq' => $value];
        if ($sort) $query['sort'] = [(object) [ltrim($sort, '-') => $sort[0] === '-' ? 'desc' : 'asc']];
        $after = array_combine(array_map(self::bytes(...), array_keys($this->tokens)), $this->tokens);
        $after = array_filter($after, fn ($name) => str_starts_with($name, $prefix), ARRAY_FILTER_USE_KEY);
        $send = fn ($after) => $this->send('POST', '/query', self::json($query + ['after' => (object) $after]), []);
        $page = $this->withTokens($after, $send, 200)->body;
        $page->incomplete ??= false;
        return $page;
    }

    private function write(string $method, string $name, mixed $body, array $headers, array $query,
            int|string|null $expires = null, array|object|null $kinds = null, ?int $copies = null,
            ?string $commit = null, ?string $key = null): bool {
        $headers['idempotency-key'] = rawurlencode($key ?? bin2hex(random_bytes(16)));
        if ($key === null) $headers['prefer'] = 'key=short'; // only this call repeats a random key
        if ($kinds) $headers['crdt-kinds'] = self::json($kinds);
        $query += compact('expires', 'copies', 'commit');
        return $this->document($method, $name, $body, $headers, $query, 412)->status !== 412;
    }

    private function document(string $method, string $name, mixed $body = null, array $headers = [], array $query = [],
            int $allow = 200, ?string $after = null, ?float $end = null): object {
        if (in_array($name, ['', '.', '..'], true)) throw new ValueError("invalid document name '$name'");
        $path = '/documents/' . rawurlencode($name) . rtrim('?' . http_build_query($query, '', '&'), '?');
        $needsAll = $method === 'POST' && array_filter($body, fn ($op) => $op['op'] === 'text');
        $isSale = $method === 'POST' && array_filter($body, fn ($op) => ($op['amount'] ?? 0) < 0);
        $json = in_array($method, ['GET', 'DELETE']) ? null : self::json($body);
        $send = function ($tokens) use ($method, $name, $path, $json, $headers, $needsAll, $isSale, $end) {
            $answer = $this->send($method, $path, $json, $headers + ['crdt-after' => implode($tokens)], $needsAll, $isSale, $end);
            if ($method !== 'GET') $this->remember($name, $answer->session);
            if (!$answer->isUnconfirmed) return $answer;
            throw new Unconfirmed('written, but not confirmed: ' . ($answer->body->waiting ?? $answer->body->error), true, self::key($headers));
        };
        return $this->withTokens(array_filter([$name => $after ?? $this->tokens[self::base64($name)] ?? '']), $send, $allow);
    }

    private function withTokens(array $tokens, Closure $send, int $allow): object {
        try {
            $answer = $send($tokens);
        } catch (Unavailable $error) {
            // The only host with a write may be lost.
            if ($tokens && !$this->keepsSession && !$error instanceof Unconfirmed) $this->tokens = [];
            throw $error;
        }
        if ($answer->status === 400 && $tokens && ($answer = $send([]))->status !== 400) {
            $this->tokens = array_diff($this->tokens, $tokens); // the visitor has changed the cookie
        }
        if (in_array($answer->status, [200, $allow]) && $answer->isJson) return $answer;
        throw new Refused($answer->body->error ?? 'the response is not from crdt-host; check the URL', $answer->status);
    }

    /** Repeats a request with the same bytes and key, until a host gives a final answer. */
    private function send(string $method, string $path, ?string $body, array $headers, bool $needsAll = false,
            bool $isSale = false, ?float $end = null): object {
        [$writes, $unsure, $cause] = [$method !== 'GET' && $path !== '/query', false, 'the timeout expired'];
        [$refusals, $this->keepsSession] = [0, false];
        $sellsAlone = $isSale && !preg_match('/[?&]copies=[1-9]/', $path);
        $lastStart = $end ??= microtime(true) + $this->timeout;
        for ($pause = 0.05; microtime(true) < $lastStart; $pause = min(2 * $pause, 1)) {
            $wait = $pause * random_int(100, 200) / 100;
            $round = new CrdtRound(prefersLinked: !$refusals && !$this->isMarked('alone'));
            foreach ($this->candidates($round, $writes, $sellsAlone) as $url) {
                if (microtime(true) >= $lastStart) break;
                $repeat = ($hasAll = $unsure && $needsAll) || $unsure && $isSale ? ['crdt-after' => 'all'] : [];
                if ($repeat && !$hasAll) $repeat['crdt-repeat'] = $headers['crdt-after'] ?: 'none';
                $prefer = ['prefer' => $round->prefersLinked ? 'return=minimal, host=linked' : 'return=minimal'];
                if (isset($headers['prefer'])) $prefer['prefer'] .= ', ' . $headers['prefer'];
                $isBrief = !$writes && $round->prefersLinked && $round->away?->absent === 1; // this host can be the absent one
                $seconds = min($end - microtime(true), $isBrief ? 3 : 12, 0.4 * $this->timeout);
                $answer = $this->exchange($method, rtrim($url, '/') . $path, $body, $prefer + $repeat + $headers, $seconds);
                [$status, $cause, $lastStart] = [$answer->status, $answer->body->error ?? $answer->failure, $end - $this->margin()];
                $isLate = $status === 503 && $answer->reason !== 'away' || $answer->absent > 1;
                $this->ranks[$url] = $answer->isSilent ? $this->silentRank($url) : (int) $isLate;
                if ($answer->isUnconfirmed) return $answer; // a second run on another host could outlast a removal
                $unsure = $unsure || $writes && $answer->isSent && ($status === 0 || $status >= 500 && !isset($answer->body->error));
                if ($unsure && ($method === 'DELETE' || in_array($status, [401, 403, 500, 507]))) break 2;
                if ($status === 503 && !empty($answer->body->isolated)) {
                    $round->declined[] = $url;
                    if (!empty($answer->body->starting)) {
                        $round->starting[] = $url;
                        @touch($this->marker("starting $url"));
                    }
                    continue;
                } elseif ($status >= 400 && !empty($answer->body->isolated)) {
                    [$round->fallback, $answer->reason] = [$answer, 'away'];
                } elseif ($unsure && !$hasAll && in_array($status, [404, 409, 412, 422])) {
                    $needsAll = true; // this host may lack the first attempt
                } elseif (!in_array($status, [0, 429, 502, 503, 504])) {
                    return $answer;
                }
                if ($answer->isSilent) continue;
                if ($answer->reason && empty($answer->body->session)) $this->keepsSession = true;
                if ($answer->reason === 'away') $round->away = $answer;
                else $round->isBusy = true;
                if ($answer->absent && empty($answer->body->session)) $round->needsAbsentMember = true;
                if ($status === 429) {
                    $wait += (int) ($answer->headers['retry-after'] ?? 1);
                    break;
                }
            }
            if ($round->fallback && !$unsure && !$round->needsAbsentMember) return $round->fallback;
            if ($round->away && !$round->isBusy) {
                $cause = $round->away->body->error ?? $cause;
                // A single URL can be a load balancer. Its next host can have more links, or the visitor's write.
                $hasChance = count($this->urls) === 1 && ($round->away->absent > 1 || !empty($round->away->body->session));
                if (!$hasChance || ++$refusals === 8) break;
            } else {
                usleep((int) ceil(1e6 * max(0, min($wait, $lastStart - microtime(true)))));
            }
        }
        $result = $unsure ? 'the change may have been written' : 'nothing was written';
        throw new Unavailable("$method $path failed, and $result: $cause", $unsure, self::key($headers));
    }

    /** Yields the hosts of a round, and as the last resort those that have declined. */
    private function candidates(CrdtRound $round, bool $writes, bool $sellsAlone): Generator {
        [$urls, $alive] = [$this->urls, null];
        // Without the preference, a starting host would answer from its old data.
        $rank = fn ($url) => max($this->ranks[$url] ?? 0, !$round->prefersLinked && $this->isMarked("starting $url") ? 1 : 0);
        usort($urls, fn ($one, $other) => $rank($one) <=> $rank($other));
        foreach ($urls as $index => $url) {
            if ($round->away && ($this->ranks[$url] ?? 0) > 1) continue;
            // This host can be out of reach. It would delay the call, and leave the result of a write unknown.
            if ($round->declined || $round->fallback || $writes && $round->away && $round->away->absent < 2) {
                $alive ??= $this->probe(array_slice($urls, $index));
                if (!in_array($url, $alive)) continue;
            }
            yield $url;
        }
        for ($attempts = 1; count($urls) === 1 && $attempts <= 16; $attempts++) { // a load balancer has further hosts
            if (count($round->declined) < $attempts) return;
            if ($attempts < 16) yield $urls[0];
        }
        // An isolated host must not overrule a linked one. It can only sell its own units, and gets no copy of that.
        if ($writes && $round->needsAbsentMember && !$sellsAlone) return;
        if ($round->declined && !$round->away && !$round->isBusy) @touch($this->marker('alone'));
        $round->prefersLinked = false;
        yield from array_unique(array_diff($round->declined, $round->starting));
        // A starting host can still have a document that a ready one has deleted.
        if (!$round->fallback) yield from array_unique($round->starting);
    }

    /** Returns the hosts that give a sign of life within 0.7 seconds. The others count as silent. */
    private function probe(array $urls): array {
        [$all, $probes] = [curl_multi_init(), []];
        foreach (array_filter($urls, fn ($url) => !$this->isMarked($url)) as $url) {
            $probes[$url] = curl_init(rtrim($url, '/') . '/ready');
            curl_setopt_array($probes[$url], [CURLOPT_RETURNTRANSFER => true, CURLOPT_TIMEOUT_MS => 700]);
            curl_multi_add_handle($all, $probes[$url]);
        }
        while (curl_multi_exec($all, $running) === CURLM_OK && $running) curl_multi_select($all, 0.05);
        $silent = array_filter($probes, fn ($curl) => in_array(curl_getinfo($curl, CURLINFO_RESPONSE_CODE), [0, 502, 504]));
        foreach (array_keys($silent) as $url) @touch($this->marker($url));
        $alive = array_keys(array_diff_key($probes, $silent));
        foreach (array_diff($urls, $alive) as $url) $this->ranks[$url] = $this->silentRank($url);
        return $alive;
    }

    /** An object ends with its request. So the time of an empty file keeps a fact for five seconds. */
    private function isMarked(string $fact): bool {
        clearstatcache();
        return is_file($this->marker($fact)) && abs(time() - filemtime($this->marker($fact))) <= 5;
    }

    private function marker(string $fact): string {
        return sys_get_temp_dir() . '/crdt-' . hash_hmac('sha256', self::json([$fact, $this->urls]), $this->token);
    }

    private function exchange(string $method, string $url, ?string $body, array $headers, float $seconds, int $hops = 3): object {
        static $curl = null; // it keeps the connections
        curl_reset($curl ??= curl_init());
        [$found, $begun] = [[], microtime(true)];
        $all = $headers + ['authorization' => "Bearer $this->token", 'content-type' => 'application/json'];
        $all['prefer'] .= ', wait=' . round(max(0, $seconds - $this->margin()), 2);
        curl_setopt_array($curl, [
            CURLOPT_URL => $url, CURLOPT_CUSTOMREQUEST => $method, CURLOPT_RETURNTRANSFER => true,
            CURLOPT_CONNECTTIMEOUT => 2, CURLOPT_TIMEOUT_MS => max(1, (int) (1000 * $seconds)),
            CURLOPT_FRESH_CONNECT => $method !== 'GET', // on a used connection, curl repeats a request by itself
            CURLOPT_HTTPHEADER => array_map(fn ($name, $value) => "$name: $value", array_keys($all), $all),
            CURLOPT_HEADERFUNCTION => function ($_, $line) use (&$found) {
                if (count($part = explode(':', $line, 2)) === 2) $found[strtolower($part[0])] = trim($part[1]);
                return strlen($line);
            },
        ] + ($body === null ? [] : [CURLOPT_POSTFIELDS => $body]));
        $text = curl_exec($curl);
        $status = $text === false ? 0 : curl_getinfo($curl, CURLINFO_RESPONSE_CODE);
        $isJson = $status && str_starts_with($found['content-type'] ?? '', 'application/json');
        $value = $isJson ? json_decode($text, flags: JSON_THROW_ON_ERROR) : null;
        $reason = $status > 200 ? $value->reason ?? null : null;
        if (in_array($status, [307, 421]) && $hops > 0) {
            $target = $found['location'] ?? '';
            if (!str_starts_with($target, 'https://') && !(str_starts_with($target, 'http://') && str_starts_with($url, 'http://'))) {
                throw new Refused("refusing the redirect to $target, which is not safe for the token", $status);
            }
            $holder = preg_replace('~/(documents/[^/]*|query)$~', '', $target);
            if ($reason !== 'away' || $this->probe([$holder])) {
                $answer = $this->exchange($method, $target, $body, $headers, $seconds - (microtime(true) - $begun), $hops - 1);
                if ($answer->isSilent) [$answer->isSilent, $answer->reason] = [false, $reason]; // `away` if the holder is
                return $answer;
            }
            [$status, $value] = [503, (object) ['error' => "the replica host $holder is unreachable"]];
        }
        return (object) [
            'status' => $status, 'headers' => $found, 'session' => $found['crdt-session'] ?? '', 'isJson' => $isJson,
            'body' => $value, 'reason' => $reason, 'isUnconfirmed' => $status === 202 || $reason === 'written',
            'absent' => $reason === 'away' ? count($value->members ?? []) : 0,
            'isSilent' => in_array($status, [0, 502, 504]) || $status === 503 && (!isset($value->error) || $reason === 'unreachable'),
            'isSent' => curl_getinfo($curl, CURLINFO_REQUEST_SIZE) > 0, 'failure' => curl_error($curl) ?: "status $status",
        ];
    }

    private function remember(string $name, string $token): void {
        if (!preg_match('/^[\w-]{7,200}$/D', $token)) return;
        unset($this->tokens[self::base64($name)]);
        $this->tokens[self::base64($name)] = $token;
        while (count($this->tokens) > 16 || strlen($this->cookie()) > 2000) unset($this->tokens[array_key_first($this->tokens)]);
    }

    private function silentRank(string $url): float { return max($this->ranks[$url] ?? 0, 1e10 - microtime(true)); }
    private function margin(): float { return min(1, 0.1 * $this->timeout); } // the time for an answer after a wait
    private static function key(array $headers): ?string { return rawurldecode($headers['idempotency-key'] ?? '') ?: null; }
    private static function json(mixed $value): string { return json_encode($value, JSON_THROW_ON_ERROR); }
    private static function base64(string $bytes): string { return rtrim(strtr(base64_encode($bytes), '+/', '-_'), '='); }
    private static function bytes(string $text): string { return base64_decode(strtr($text, '-_', '+/')); }
}
