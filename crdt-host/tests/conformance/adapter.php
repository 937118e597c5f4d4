<?php
// Makes one call of the client in crdt-host/clients/php for each line of JSON. `run.py` describes the lines.

require $argv[1];

function operation(object $given): array
{
    if (isset($given->op)) {
        return (array) $given;
    }
    [$verb, $path, $value] = $given->{'$operation'} + [2 => null];
    $at = Crdt::pointer(...(array) $path);
    return match ($verb) {
        'add' => ['op' => 'add', 'at' => $at, 'amount' => $value],
        'assign' => ['op' => 'set', 'at' => $at, 'value' => $value],
        'remove' => ['op' => 'remove', 'at' => $at],
        'append' => ['op' => 'insert', 'at' => "$at/-", 'value' => $value],
    };
}

while ($text = fgets(STDIN)) {
    $line = json_decode($text);
    $db = new Crdt($line->urls, $line->token, $line->cookie, $line->timeout);
    [$arguments, $options] = [$line->arguments, (array) $line->options];
    if ($line->call === 'change') {
        $arguments[1] = array_map('operation', $arguments[1]);
    }
    if ($line->call === 'find') {
        $arguments[1] = (array) $arguments[1];
    }
    try {
        $reply = ['result' => $db->{$line->call}(...$arguments, ...$options)];
        if ($line->call === 'find') {
            $page = $reply['result'];
            $reply['result'] = ['docs' => array_map(fn ($doc) => [$doc->name, $doc->value], $page->docs)];
            $reply['result'] += array_filter(['incomplete' => $page->incomplete]);
        }
    } catch (Throwable $error) {
        $reply = ['error' => $error::class, 'text' => $error->getMessage(), 'status' => $error->getCode()];
        $reply += get_object_vars($error);
    }
    echo json_encode($reply + ['id' => $line->id, 'cookie' => $db->cookie()]), "\n";
}
