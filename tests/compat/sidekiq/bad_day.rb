# The steps of test_bad_day.py for Sidekiq, in $DATABASE (default 5).
require 'securerandom'
require 'sidekiq'
require 'sidekiq/api'

SERVER = { url: "redis://127.0.0.1:#{ENV.fetch('PORT')}/#{ENV.fetch('DATABASE', 5)}" }.freeze
Sidekiq.configure_server do |config|
  config.redis = SERVER.dup
  config.options[:poll_interval_average] = 1 # By default, the scheduler first sleeps for 10 to 15 s.
end
Sidekiq.configure_client { |config| config.redis = SERVER.dup }

class Note
  include Sidekiq::Worker

  def perform(number, text = nil)
    File.write(ENV.fetch('RUNS'), "#{number}\n", mode: 'a')
    sleep 0.02 while File.exist?("#{ENV.fetch('RUNS')}.#{number}")
    Sidekiq.redis { |redis| redis.set('result', text.upcase) } if text
  end
end

class Doomed
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform = raise('doomed')
end

class RetriedOnce
  include Sidekiq::Worker
  sidekiq_options retry: 1
  sidekiq_retry_in { 3600 }

  def perform(_text) = raise('doomed')
end

module Steps
  # Sidekiq sends all of these jobs in one command.
  def self.submit(first, count, delay)
    jobs = { 'class' => Note, 'args' => (first...first + count).map { |number| [number] } }
    Sidekiq::Client.push_bulk(delay.zero? ? jobs : jobs.merge('at' => Time.now.to_f + delay))
  end

  def self.queued
    jobs = Sidekiq.redis { |redis| redis.lrange('queue:default', 0, -1) + %w[schedule retry].flat_map { redis.zrange(_1, 0, -1) } }
    puts(jobs.map { |job| Sidekiq.load_json(job)['args'].first })
  end

  # Sidekiq keeps only the jobs that died.
  def self.retire(count)
    [Sidekiq::Queue.new, Sidekiq::ScheduledSet.new].each(&:clear)
    (0...count).each_slice(1000) do |numbers|
      jobs = numbers.map { |n| [Time.now.to_f - 1, Sidekiq.dump_json('class' => 'Doomed', 'args' => [], 'jid' => n.to_s)] }
      Sidekiq.redis { |redis| redis.zadd('dead', jobs) }
    end
  end

  # The transaction that records one more death also trims the set.
  def self.trim(count)
    dead = Sidekiq::DeadSet.new
    raise "#{dead.size} dead jobs" unless dead.size == count

    id = Doomed.perform_async
    sleep 0.1 while dead.size == count
    raise "#{dead.size} dead jobs are left" unless dead.size == Sidekiq::DeadSet.max_jobs - 1
    raise 'the newest dead job is kept' unless dead.find_job(id)

    Note.perform_async(count)
  end

  def self.large(size)
    text = SecureRandom.base64(size)[0, size]
    Note.perform_async(0, text)
    sleep 0.05 until (result = Sidekiq.redis { |redis| redis.get('result') })
    raise 'the result is intact' unless result == text.upcase

    schedule_retry_and_die(text[0, 1 << 20])
  end

  # At each of these stages, the whole job is a member of a sorted set.
  def self.schedule_retry_and_die(text)
    id = RetriedOnce.perform_in(1, text)
    sleep 0.05 until (failed = Sidekiq::RetrySet.new.find_job(id))
    failed.reschedule(Time.now)
    sleep 0.05 until (dead = Sidekiq::DeadSet.new.find_job(id))
    raise 'the dead job is intact' unless dead.args == [text] && dead['retry_count'] == 1
  end
end

if __FILE__ == $PROGRAM_NAME
  Steps.public_send(ARGV.first, *ARGV.drop(1).map(&:to_i))
  puts 'ok'
end
