<?php
// PDO. Each round has a new connection, as a request has in PHP. The argument is the number of this worker.
$worker = (int) $argv[1];
$url = parse_url(getenv('DATABASE_URL'));
$source = sprintf('pgsql:host=%s;port=%d;dbname=%s', $url['host'], $url['port'], substr($url['path'], 1));
if (getenv('OWN_SETTINGS')) {
    // PHP, libpq and PostgreSQL each remove one level of escaping from the blank.
    $isolation = 'default_transaction_isolation=repeatable\\\\ read';
    $source .= ";options='-c search_path=tenant -c $isolation -c statement_timeout=47000'";
}

function writeAndRead(PDO $db, int $worker, int $n): string
{
    $db->beginTransaction();
    $insert = $db->prepare("insert into written (client, worker, n) values ('pdo', ?, ?)");
    $insert->execute([$worker, $n]);
    $db->commit();
    $select = $db->prepare("select client || ':' || n from written where client = 'pdo' and worker = ? and n = ?");
    $select->execute([$worker, $n]);
    return $select->fetchColumn();
}

for ($n = 1; ; $n++) {
    try {
        $result = writeAndRead(new PDO($source, $url['user'], rawurldecode($url['pass'])), $worker, $n);
        echo "ok $worker $n $result\n";
    } catch (PDOException $error) {
        echo "error $worker $n " . json_encode($error->getMessage()) . "\n";
    }
    usleep(1000 * (int) getenv('REST_MS'));
}
