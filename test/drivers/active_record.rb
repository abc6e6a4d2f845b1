# ActiveRecord. Each round takes a connection from the pool, as a request does in Rails.
require 'active_record'

$stdout.sync = true
own_settings = {
  schema_search_path: 'tenant',
  variables: { default_transaction_isolation: 'repeatable read', statement_timeout: 47_000 }
}
ActiveRecord::Base.establish_connection({ url: ENV.fetch('DATABASE_URL'), **(ENV['OWN_SETTINGS'] ? own_settings : {}) })

class Written < ActiveRecord::Base
  self.table_name = 'written'
end

def work(worker)
  (1..).each do |n|
    begin
      row = ActiveRecord::Base.connection_pool.with_connection do
        Written.create!(client: 'activerecord', worker: worker, n: n)
        Written.find_by!(client: 'activerecord', worker: worker, n: n)
      end
      print "ok #{worker} #{n} #{row.client}:#{row.n}\n"
    rescue StandardError => error
      print "error #{worker} #{n} #{error.class} #{error.message.inspect}\n"
    end
    sleep ENV.fetch('REST_MS').to_i / 1000.0
  end
end

[1, 2, 3].map { |worker| Thread.new { work(worker) } }.each(&:join)
